-- Lua's basic functions, the table `coroutine`, and the modules.

local box = ...
local ask, charge, for_scripts, globals, settle, shown_by = box.ask, box.charge, box.for_scripts, box.globals, box.settle, box.shown_by
local bad_argument, int_of, integer_of, number_of = box.bad_argument, box.int_of, box.integer_of, box.number_of
local optional, text_of = box.optional, box.text_of
local error, format, next, pcall, rawget, select, tonumber, tostring, type = error, string.format, next, pcall, rawget, select, tonumber, tostring, type

local INT_MAX = 2 ^ 31 - 1

local nothing = newproxy() -- cjson.null

-- Addresses differ from process to process, so values without a text of their own are numbered.
local function to_text(value)
    local kind = type(value)
    if kind == "number" then
        charge(box.NUMBER_TO_TEXT)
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

function box.charged.tostring(value)
    return type(value) == "number" and text_of(value) or tostring(value)
end

function box.charged.tonumber(value, base)
    if type(value) == "string" and #value > 16 then
        charge(PRICE.parsed_byte * #value)
    end
    return tonumber(value, base)
end

local checked_tonumber = for_scripts(function(...)
    charge(PRICE.parsed_byte * box.size_of({ ... }, 2))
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
    number_of((...))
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

-- Lua's own iterator would convert a place that is text without paying.
local plain_step, checked_ipairs = ipairs({}), for_scripts(ipairs, "ipairs")
local checked_step = for_scripts(function(...)
    local list, place = ...
    return plain_step(list, int_of(place, 2, select("#", ...)))
end, "?")

local function step(list, place)
    if type(place) == "number" and type(list) == "table" then
        return plain_step(list, place)
    end
    return checked_step(list, place)
end

function globals.ipairs(...)
    local list = ...
    if type(list) ~= "table" then
        checked_ipairs(...)
    end
    return step, list, 0
end

globals.rawget = for_scripts(function(list, key) return rawget(shown_by(list), key) end, "rawget")

globals.rawset = for_scripts(function(list, key, value)
    box.check_writable(list)
    box.guards["guard key"](key)
    return rawset(list, key, value)
end, "rawset")

----------------------------------------------------------------------------------------------------------- errors

local level_of = for_scripts(int_of, "error")

-- Lua's own would convert a level that is text without paying. This function is one more level.
function globals.error(problem, level)
    level = level == nil and 1 or level_of(level, 2)
    error(problem, level > 0 and math.min(level + 1, INT_MAX) or 0)
end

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
    local compiled = ask("compile", text, name == nil and text or text_of(name, 2))
    if string.byte(compiled) ~= 27 then
        return nil, string.sub(compiled, 2)
    end
    local chunk, problem = loadstring(compiled)
    settle(chunk, problem)
    return chunk and setfenv(chunk, box.environment), problem
end

globals.loadstring = for_scripts(function(text, name)
    return compile(text_of(text, 1), name)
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
    charge(PRICE.resume)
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
    charge(PRICE.module_step * steps)
end

local function ask_for_module(question, ...)
    return ask(question, ...) or error("offset out of range", 0)
end

local function unchanged(body)
    return body
end

local function int_between(least, most)
    return optional(function(value, place, count)
        value = int_of(value, place, count)
        if value < least or value > most then
            bad_argument(1, "expected integer between " .. least .. " and " .. most) -- cjson always names the first
        end
        return value
    end)
end

-- A setting of cjson: a boolean, or one of these words.
local function one_of(words)
    return optional(function(value, place, count)
        if type(value) == "boolean" then
            return value
        end
        value = text_of(value, place, count)
        if words[value] == nil then
            box.reserve(2 * #value, 1)
            bad_argument(place, "invalid option '" .. value .. "'")
        end
        return words[value]
    end)
end

-- It has no sign in C, so a negative one lies behind all data.
local function offset_of(value, place, count)
    local offset = integer_of(value, place, count)
    if offset == 0 then
        bad_argument(place, "offset must be 1 or greater")
    end
    return offset < 0 and INT_MAX or offset
end

local switch, amount = one_of({ on = true, off = false }), int_between(0, INT_MAX)
local depth = { int_between(1, INT_MAX), is_strict = true }
local one_number, two_numbers, numbers = { number_of }, { number_of, number_of }, { number_of, rest = number_of }

-- How the modules of Redis, which are written in C, take their arguments (see `box.converting`). Ours are shared with
-- state format 2, whose results must stay, so their own files cannot do this. Those not listed take any value.
local SIGNATURES = {
    bit = {
        tobit = one_number, bnot = one_number, bswap = one_number, band = numbers, bor = numbers, bxor = numbers,
        lshift = two_numbers, rshift = two_numbers, arshift = two_numbers, rol = two_numbers, ror = two_numbers,
        tohex = { number_of, function(value, place, count) return count > 1 and number_of(value, place, count) end },
    },
    cjson = {
        encode_sparse_array = { switch, amount, amount, is_strict = true },
        encode_max_depth = depth,
        decode_max_depth = depth,
        encode_number_precision = { int_between(1, 14), is_strict = true },
        encode_keep_buffer = { switch, is_strict = true },
        encode_invalid_numbers = { one_of({ on = true, off = false, null = "null" }), is_strict = true },
        decode_invalid_numbers = { switch, is_strict = true },
    },
    cmsgpack = {
        unpack = { text_of },
        unpack_one = { text_of, optional(integer_of) },
        unpack_limit = { text_of, integer_of, optional(integer_of) },
    },
    struct = { pack = { text_of, passes_rest = true }, unpack = { text_of, text_of, optional(offset_of) }, size = { text_of } },
}

local offer

-- What else differs from the modules of Redis.
local adapt = {}

function adapt.cjson(module)
    local new, keeps_buffer = module.new, true
    function module.new()
        return offer("cjson", new())
    end
    function module.encode_keep_buffer(keeps)
        keeps_buffer = keeps or keeps == nil and keeps_buffer
        return keeps_buffer
    end
end

function adapt.cmsgpack(module)
    local unpack_limit = module.unpack_limit
    function module.unpack_limit(data, limit, offset)
        if limit == 0 and (offset or 0) == 0 then
            return module.unpack(data)
        end
        return unpack_limit(data, limit, offset)
    end
end

local ALIGNMENT_MAX = 32

-- `size` passes over the letters and digits that are no options, though `pack` and `unpack` refuse them.
-- `unpack` aligns from the start of the data, so it begins at an aligned place and skips from there.
function adapt.struct(module)
    local size, unpack_at, gsub = module.size, module.unpack, box.charged.string.gsub
    function module.unpack(layout, data, offset)
        local skipped = offset and offset <= #data and box.charged.string.find(layout, "!", 1, true)
            and (offset - 1) % ALIGNMENT_MAX
        if skipped then
            return unpack_at(string.rep("x", skipped) .. layout, data, offset - skipped)
        end
        return unpack_at(layout, data, offset)
    end
    function module.size(layout)
        layout = gsub(" " .. layout, "[^%AbBcdfhHiIlLsTx]", " ")
        return size((gsub(layout, "([^iIc!%d])%d+", "%1")))
    end
end

-- The module as scripts get it: its functions convert their arguments, and their errors name the place in the script.
function offer(name, module)
    if adapt[name] then
        adapt[name](module)
    end
    local offered = {}
    for field, value in next, module do
        local signature = SIGNATURES[name][field]
        if type(value) == "function" then
            value = for_scripts(signature and box.converting(value, signature) or value, field)
        end
        offered[field] = value
    end
    return offered
end

-- Returns the view for scripts, and the module behind it.
local function make(name, is_shared)
    local module = box.modules[name](ask_for_module, charge_steps, unchanged, nothing) -- `offer` does `for_scripts`
    return box.read_only(offer(name, module), is_shared), module
end

-- Job queues use these in every script, and making them takes longer than most scripts do. Only cjson remembers anything.
local shared, cjson = {}, nil

function box.share_modules()
    shared.cjson, cjson = make("cjson", true)
    shared.cmsgpack = make("cmsgpack", true)
end

function box.reset_modules()
    cjson.encode_sparse_array(false, 2, 10)
    cjson.encode_max_depth(1000)
    cjson.decode_max_depth(1000)
    cjson.encode_number_precision(14)
    cjson.encode_keep_buffer(true)
    cjson.encode_invalid_numbers(false)
    cjson.decode_invalid_numbers(true)
end

-- The other modules may have caches, so each script gets its own when it first asks.
function box.instance(name)
    box.instances = box.instances or {}
    local instances = box.instances
    if not instances[name] then
        instances[name] = shared[name] or name == "patterns" and box.modules[name](charge_steps, box.for_gmatch) or make(name)
    end
    return instances[name]
end

for _, name in ipairs({ "_VERSION", "assert", "getmetatable", "rawequal", "setmetatable", "type" }) do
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
