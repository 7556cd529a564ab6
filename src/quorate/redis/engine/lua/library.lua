-- A library of functions, as FUNCTION LOAD takes it. While it is loaded it can do nothing but register its functions. When
-- one of them is called, it sees what scripts see.

local FLAGS = { "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys" }
local REGISTER = "redis.register_function"

return function(fail, redis, to_text, READ_ONLY)
    local functions, list = {}, {}

    local function is_text(value)
        return type(value) == "string" or type(value) == "number"
    end

    local function read_flags(given)
        if type(given) ~= "table" then
            fail("ERR flags argument to " .. REGISTER .. " must be a table representing function flags")
        end
        local chosen, flags = {}, {}
        for _, flag in ipairs(given) do
            chosen[flag] = true
        end
        for _, flag in ipairs(FLAGS) do
            if chosen[flag] then
                flags[#flags + 1] = flag
                chosen[flag] = nil
            end
        end
        if next(chosen) ~= nil then
            fail("ERR unknown flag given")
        end
        return flags
    end

    local function read_named(given)
        local name, callback, description, flags
        for key, value in pairs(given) do
            if key == "function_name" or key == "description" then
                if not is_text(value) then
                    fail("ERR " .. key .. " argument given to " .. REGISTER .. " must be a string")
                end
                if key == "description" then
                    description = tostring(value)
                else
                    name = value
                end
            elseif key == "callback" then
                if type(value) ~= "function" then
                    fail("ERR callback argument given to " .. REGISTER .. " must be a function")
                end
                callback = value
            elseif key == "flags" then
                flags = read_flags(value)
            else
                fail("ERR unknown argument given to " .. REGISTER)
            end
        end
        if not name then
            fail("ERR " .. REGISTER .. " must get a function name argument")
        elseif not callback then
            fail("ERR " .. REGISTER .. " must get a callback argument")
        end
        return name, callback, description, flags
    end

    local function register_function(...)
        local count = select("#", ...)
        local name, callback, description, flags = ...
        if count ~= 1 and count ~= 2 then
            fail("ERR wrong number of arguments to " .. REGISTER)
        elseif count == 1 and type(name) ~= "table" then
            fail("ERR calling " .. REGISTER .. " with a single argument is only applicable to Lua table (representing named arguments).")
        elseif count == 1 then
            name, callback, description, flags = read_named(name)
        elseif not is_text(name) then
            fail("ERR first argument to " .. REGISTER .. " must be a string")
        elseif type(callback) ~= "function" then
            fail("ERR second argument to " .. REGISTER .. " must be a function")
        end
        name = tostring(name)
        if not string.find(name, "^[%w_]+$") then
            fail("ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
        elseif functions[string.lower(name)] then
            fail("ERR Function already exists in the library")
        end
        functions[string.lower(name)] = callback
        list[#list + 1] = { name, description or false, unpack(flags or {}) }
    end

    local function refuse(_, name)
        error("Script attempted to access nonexistent global variable '" .. to_text(name) .. "'", 2)
    end

    local function protect(known)
        return setmetatable({}, {
            __index = setmetatable(known, { __index = refuse }),
            __newindex = function() error(READ_ONLY, 2) end,
        })
    end

    local offered = { register_function = register_function }
    for _, name in ipairs({ "log", "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", "REDIS_VERSION", "REDIS_VERSION_NUM" }) do
        offered[name] = redis[name]
    end
    local environment = protect({ redis = protect(offered) })

    return {
        environment = environment,
        list = list,
        -- The library is loaded. From now on its functions see *globals*.
        find = function(name, globals)
            getmetatable(environment).__index = globals
            return functions[string.lower(name)]
        end,
    }
end
