-- What surrounds Redis scripts. `quorate.redis.engine.lua_script` runs this file once in a Lua state, and the function
-- that it returns once for each script.
--
-- Nothing may pass from one script to the next. So scripts get only read-only views of what they share, and all else is
-- set anew for each. Not even the number of instructions that this code needs may depend on earlier scripts.

local command, answer, parts, modules = ...
collectgarbage("stop")

-- The parts add to this table what the later ones need.
local box = {
    command = command,
    answer = answer,
    globals = {}, -- what scripts see
    guards = {}, -- see `quorate.redis.engine.lua_bytecode`
    charged = setmetatable({ -- what the modules see: functions that charge for long strings
        string = setmetatable({}, { __index = string }),
        table = setmetatable({}, { __index = table }),
    }, { __index = _G }),
    modules = {},
}
for _, part in ipairs(parts) do
    assert(loadstring(part))(box)
end

local function with_guards(environment)
    for name, guard in pairs(box.guards) do
        rawset(environment, name, guard)
    end
    return environment
end

with_guards(box.charged)
for _, name in ipairs({ "bit", "cjson", "cmsgpack", "library", "patterns", "struct" }) do
    box.modules[name] = setfenv(assert(loadstring(modules[name])), box.charged)()
end

local globals, environment = box.globals, with_guards(box.environment)
local begin, finish, count_steps, settle, write_reply = box.begin, box.finish, box.count_steps, box.settle, box.write_reply
local create, resume, sethook, type, xpcall = coroutine.create, coroutine.resume, debug.sethook, type, xpcall

local chunks = {} -- by digest
local chunk, function_name, keys, arguments, is_loading, line

local function run_library()
    local library = box.modules.library(box.fail, globals.redis, box.to_text, box.READ_ONLY)
    local offered = getmetatable(library.environment).__index
    offered.server = offered.redis
    is_loading = true
    setfenv(chunk, with_guards(library.environment))()
    is_loading = false
    if not keys then
        return library.list
    end
    return library.find(function_name, globals)(keys, arguments)
end

local function run()
    return write_reply(((function_name and run_library or chunk)()))
end

-- The hook may be switched off in here, so no code of the script may run.
local function note_line(raised)
    line = box.line_of_script()
    return raised
end

local function text_of_error(raised)
    if type(raised) == "table" then
        local told = rawget(raised, "err")
        return (type(told) == "string" or type(told) == "number") and told or "ERR unknown error"
    end
    local is_well, text = settle(pcall(box.to_text, raised))
    return "ERR " .. box.without_place(is_well and type(text) == "string" and text or "unknown error")
end

local function run_and_report(name)
    local is_well, result = settle(xpcall(run, note_line))
    if is_well then
        return result
    end
    local text = text_of_error(result)
    if is_loading then
        return box.write_line("-", "ERR Error registering functions: " .. text)
    end
    return box.write_line("-", text .. " script: " .. name .. ", on @" .. box.place .. ":" .. line .. ".")
end

box.note_empty_state()
begin(2 ^ 40, 2 ^ 40) -- for the modules, which pay for their strings
box.share_modules()

-- Keys and arguments come as two tables, or as the number of keys and all of them, or not at all.
local function take(first, ...)
    if type(first) ~= "number" then
        return first, (...)
    end
    return { unpack({ ... }, 1, first) }, { select(first + 1, ...) }
end

-- Returns the reply, or a list of its parts, or a number that says why the script was ended; the work that is left; and
-- how many bytes of garbage the state has.
return function(...)
    local digest, bytecode, name, protocol, work, memory = ...
    if bytecode then
        chunks[digest] = setfenv(assert(loadstring(bytecode)), environment)
    end
    chunk, function_name, is_loading, line = chunks[digest], name, false, 1
    keys, arguments = take(select(7, ...))
    box.place, box.client_protocol, box.script_protocol = name and "user_function" or "user_script", protocol, 2
    if box.instances then
        box.reset_modules()
    end
    box.names, box.instances, box.alike, box.made = false, false, false, 0
    if name then
        globals.KEYS, globals.ARGV, globals.redis = nil, nil, box.redis_of_functions
    else
        globals.KEYS, globals.ARGV, globals.redis = keys, arguments, box.redis_of_scripts
    end
    globals.server = globals.redis -- its name in Valkey
    -- A new coroutine has a new stack. How deep calls can be nested on an old one depends on its history.
    local thread = create(run_and_report)
    box.thread = thread
    begin(work, memory)
    count_steps(thread)
    local is_well, reply = resume(thread, name or digest)
    sethook(thread)
    return finish(is_well, reply)
end
