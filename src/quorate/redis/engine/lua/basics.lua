-- Lua's basic functions, the table `coroutine`, and the modules.

local box = ...
local ask, charge, for_scripts, globals, settle, shown_by = box.ask, box.charge, box.for_scripts, box.globals, box.settle, box.shown_by
local error, format, next, pcall, rawget, select, tonumber, tostring, type = error, string.format, next, pcall, rawget, select, tonumber, tostring, type

local nothing = newproxy() -- cjson.null

-- Addresses differ from process to process, so values without a text of their own are numbered.
local function to_text(value)
    local kind = type(value)
    if kind == "number" then
        charge(300)
        return tostring(value)
    elseif kind == "string" or kind == "boolean" or kind == "nil" then
        return tostring(value)
    elseif value == nothing then
        return "userdata: (nil)"
    end
    local metatable = debug.getmetatable(value)
    if metatable and rawget(metatable, "__tostring") ~= nil then
        return tostring(value)
    end
    box.names = box.names or { count = 0 }
    local names = box.names
    if not names[value] then
        names.count = names.count + 1
        names[value] = format("%s: 0x%012x", kind, names.count)
    end
    return names[value]
end
box.to_text = to_text

function box.charged.tonumber(value, base)
    if type(value) == "string" and #value > 16 then
        charge(5 * #value)
    end
    return tonumber(value, base)
end

local checked_tonumber = for_scripts(function(...)
    charge(5 * box.size_of({ ... }, 2))
    return tonumber(...)
end, "tonumber")

function globals.tonumber(...)
    local value, base = ...
    if base == nil and (type(value) == "string" and #value <= 32 or type(value) == "number") then
        return tonumber(value)
    end
    return checked_tonumber(...)
end

local checked_select = for_scripts(function(...)
    box.number_of((...))
    return select(...)
end, "select")

function globals.select(...)
    return ((...) == "#" and select or checked_select)(...)
end

----------------------------------------------------------------------------------------------------------- tables

local checked_next = for_scripts(function(list, key) return next(shown_by(list), key) end, "next")
local checked_pairs = for_scripts(pairs, "pairs")

globals.next = checked_next

function globals.pairs(list)
    if type(list) == "table" and shown_by(list) == list then
        return next, list, nil
    end
    checked_pairs(list)
    return checked_next, list, nil -- a script must not get the table behind a view
end

globals.rawget = for_scripts(function(list, key) return rawget(shown_by(list), key) end, "rawget")

globals.rawset = for_scripts(function(list, key, value)
    box.check_writable(list)
    box.guards["guard key"](key)
    return rawset(list, key, value)
end, "rawset")

----------------------------------------------------------------------------------------------------------- errors

-- The error of a command is a table. Those who catch it get its text, as in Redis.
local function with_text(...)
    local is_well, problem = ...
    if not is_well and type(problem) == "table" and type(rawget(problem, "err")) == "string" then
        return false, problem.err
    end
    return ...
end

function box.charged.pcall(...)
    return settle(pcall(...))
end

function globals.pcall(...)
    return with_text(settle(pcall(...)))
end

-- The handler runs after the call has ended. Lua would run it at once, uncounted if the hook has failed.
local function handle(handler, is_well, ...)
    if is_well then
        return true, ...
    end
    local _, handled = settle(pcall(handler, (...)))
    return false, handled
end

function globals.xpcall(body, handler)
    return handle(handler, settle(pcall(body)))
end

------------------------------------------------------------------------------------------------------------- code

local function compile(text, name)
    local compiled = ask("compile", text, name == nil and text or box.text_of(name, 2))
    if string.byte(compiled) ~= 27 then
        return nil, string.sub(compiled, 2)
    end
    local chunk, problem = loadstring(compiled)
    settle(chunk, problem)
    return chunk and setfenv(chunk, box.environment), problem
end

globals.loadstring = for_scripts(function(text, name)
    return compile(box.text_of(text, 1), name)
end, "loadstring")

globals.load = for_scripts(function(read, name)
    local parts = {}
    repeat
        local part = read()
        parts[#parts + 1] = part
    until not part or part == ""
    return compile(box.charged.table.concat(parts), name or "=(load)")
end, "load")

local create = for_scripts(function(body)
    box.look()
    local thread = coroutine.create(body)
    box.count_steps(thread)
    return thread
end, "create")

local function resume(...)
    charge(200)
    return settle(coroutine.resume(...))
end

local function unless_failed(is_well, ...)
    if not is_well then
        error((...), 0)
    end
    return ...
end

globals.coroutine = box.read_only({
    create = create,
    resume = resume,
    status = coroutine.status,
    yield = coroutine.yield,
    running = function()
        local thread = coroutine.running()
        return thread ~= box.thread and thread or nil
    end,
    wrap = function(body)
        local thread = create(body)
        return function(...)
            return unless_failed(resume(thread, ...))
        end
    end,
}, true)

---------------------------------------------------------------------------------------------------------- modules

local function charge_steps(steps)
    charge(10 * steps)
end

local function ask_for_module(question, ...)
    return ask(question, ...) or error("offset out of range", 0)
end

local function make(name, is_shared)
    local module = box.modules[name](ask_for_module, charge_steps, for_scripts, nothing)
    if name == "struct" then -- not in its own file, whose steps state format 2 counts
        local unpack = module.unpack
        module.unpack = function(layout, data, init) return unpack(layout, data, box.whole(init, 3)) end
    end
    return box.read_only(module, is_shared)
end

-- Job queues use these in every script, and making them takes longer than most scripts do. Only cjson remembers anything.
local shared = {}

function box.share_modules()
    shared.cjson, shared.cmsgpack = make("cjson", true), make("cmsgpack", true)
end

function box.reset_modules()
    local cjson = shared.cjson
    cjson.encode_sparse_array(false, 2, 10)
    cjson.encode_max_depth(1000)
    cjson.decode_max_depth(1000)
    cjson.encode_number_precision(14)
    cjson.encode_invalid_numbers(false)
    cjson.decode_invalid_numbers(true)
end

-- The other modules may have caches, so each script gets its own when it first asks.
function box.instance(name)
    box.instances = box.instances or {}
    local instances = box.instances
    if not instances[name] then
        instances[name] = shared[name] or name == "patterns" and box.modules[name](charge_steps, for_scripts) or make(name)
    end
    return instances[name]
end

for _, name in ipairs({ "_VERSION", "assert", "error", "getmetatable", "ipairs", "rawequal", "setmetatable", "type" }) do
    globals[name] = _G[name]
end
globals.tostring = to_text
globals.collectgarbage = function() return 0 end
globals.gcinfo = globals.collectgarbage
-- Keys that came later could change the order of all.
globals.KEYS, globals.ARGV, globals.redis, globals.server = false, false, false, false
globals._G = box.read_only(globals, true)
setmetatable(globals, {
    __index = function(_, name)
        if name == "cjson" or name == "cmsgpack" or name == "struct" or name == "bit" then
            return box.instance(name)
        end
        error("Script attempted to access nonexistent global variable '" .. to_text(name) .. "'", 2)
    end,
})
box.environment = box.read_only(globals, true) -- not `_G`, since it holds the guards
