-- What surrounds a Redis script: the libraries that it may use, and the limits that end it.
--
-- `quorate.redis.engine.lua_script` runs this file in a Lua state of its own for each script. So nothing that a script
-- does to a library can reach another script. The garbage collector stands still. So the memory in use only grows, at all
-- replicas alike, and weak tables keep what they have.

local raw = {}
for _, library in ipairs({ _G, string, table, math, coroutine, debug }) do
    for name, value in pairs(library) do
        raw[name] = raw[name] or value
    end
end
raw.wrap_coroutine, raw.table_insert, raw.string_rep = coroutine.wrap, table.insert, string.rep
local byte, find, format, sub, concat = string.byte, string.find, string.format, string.sub, table.concat
local error, floor, getinfo, pcall, select, type, unpack = error, math.floor, debug.getinfo, pcall, select, type, unpack
local count_memory, sethook = collectgarbage, debug.sethook
local TOO_MUCH_MEMORY = "ERR the script needs too much memory"

-- A script can give strings a `__tostring`. That must not run here, where steps are not always counted.
local function tostring(value)
    return type(value) == "string" and value or raw.tostring(value)
end

-- *name* is the digest of a script, or the name of a function if *source* is a library. Without *keys* nothing is run: the
-- script is only compiled, and the library only loaded.
return function(host, modules, steps_max, source, name, keys, arguments, client_protocol, is_library)
    count_memory("stop")
    local PLACE = is_library and "user_function" or "user_script"
    local CHUNK = "@" .. PLACE

    ---------------------------------------------------------------------------------------------------- the limits

    -- One step is one instruction of Lua. An instruction can also join or compare two long strings, which takes longer.
    -- Therefore each instruction counts more when a long string may exist. Its length is at most what the memory has grown
    -- by between two looks. A step then takes about ten nanoseconds at most.
    local LOOK_EVERY, LONG = 1000, 16
    -- Harmless scripts have long arguments, and their memory grows between commands. So only this share of both counts.
    local USUAL = 1 / 8
    local used, longest, memory = 0, 0, count_memory("count")
    local over

    local function stop(reason)
        over = reason
        error(reason, 0)
    end

    local function charge(steps)
        used = used + steps
        if not (used <= steps_max) then -- also if it is not a number
            used = steps_max
            stop("ERR the script needs more than " .. format("%d", steps_max) .. " steps: does it end?")
        end
    end

    local function note_growth(share)
        local now = count_memory("count")
        if (now - memory) * share > longest then
            longest = (now - memory) * share
        end
        memory = now
    end

    local function look()
        if over then
            error(over, 0)
        end
        note_growth(1)
        charge(LOOK_EVERY * (1 + longest / LONG))
    end

    -- A string of known size was made since `note_growth`. What the memory has grown by is no sign of a longer one.
    local function note_string(size)
        if size / 1024 > longest then
            longest = size / 1024
        end
        memory = count_memory("count")
    end

    -- A script must not catch the error that ends it.
    local function settle(is_well, problem, ...)
        if over then
            error(over, 0)
        elseif not is_well and problem == "not enough memory" then
            stop(TOO_MUCH_MEMORY)
        elseif not is_well and type(problem) == "string" and sub(problem, -14) == "stack overflow" then
            look() -- the call that had no room may have been the hook's
        end
        return is_well, problem, ...
    end

    -- The error of a command is a table. Those who catch it get its text, as in Redis.
    local function settle_call(is_well, problem, ...)
        if not is_well and type(problem) == "table" and type(problem.err) == "string" then
            return false, problem.err
        end
        return is_well, problem, ...
    end

    -- Ask Python. An exception there ends the script, and Python knows which one it was.
    local function ask(what, ...)
        local is_well, answer = pcall(host, what, ...)
        if not is_well then
            stop("ERR the service failed")
        end
        return answer
    end

    ------------------------------------------------------------------------------------------------------- errors

    local function fail(text)
        error({ err = text })
    end

    local function bad_argument(number, problem)
        error(format("bad argument #%d to '' (%s)", number, problem), 0)
    end

    local function text_of(value, number)
        local kind = type(value)
        if kind == "string" then
            return value
        elseif kind == "number" then
            return tostring(value)
        end
        bad_argument(number, "string expected, got " .. (value == nil and "no value" or kind))
    end

    -- The line of the script in which an error happened.
    local function line_of_script()
        for level = 3, 200 do
            local info = getinfo(level, "Sl")
            if not info then
                break
            elseif info.source == CHUNK then
                return info.currentline
            end
        end
        return 1
    end

    -- Errors of this file's functions name the place where the script called them, as those of Lua's own functions do.
    local function without_place(problem)
        return (raw.gsub(problem, "^sandbox:%d+: ", ""))
    end

    local function relay(name, is_well, ...)
        if settle(is_well, ...) then
            return ...
        end
        local problem = ...
        if type(problem) == "string" and sub(problem, 1, #PLACE + 1) ~= PLACE .. ":" then
            problem = without_place(problem)
            if name then
                problem = raw.gsub(problem, "to '[^']*'", "to '" .. name .. "'", 1)
            end
            problem = PLACE .. ":" .. line_of_script() .. ": " .. problem
        end
        error(problem, 0)
    end

    -- A function for scripts. Its errors have a place, and its name if that is given.
    local function for_scripts(body, name)
        return function(...)
            return relay(name, pcall(body, ...))
        end
    end

    ------------------------------------------------------------------------------------------------- Redis' replies

    local read_reply

    local function read_elements(text, at, count)
        local elements = {}
        for index = 1, count do
            elements[index], at = read_reply(text, at)
        end
        return elements, at
    end

    read_reply = function(text, at)
        local kind, line_end = sub(text, at, at), find(text, "\r\n", at, true)
        local line, after = sub(text, at + 1, line_end - 1), line_end + 2
        if kind == "$" or kind == "=" then
            local size = tonumber(line)
            if size < 0 then
                return false, after
            end
            local value = sub(text, after, after + size - 1)
            if size / 1024 > longest then
                longest = size / 1024
            end
            if kind == "=" then
                value = { verbatim_string = { format = sub(value, 1, 3), string = sub(value, 5) } }
            end
            return value, after + size + 2
        elseif kind == ":" then
            return tonumber(line), after
        elseif kind == "*" then
            local count = tonumber(line)
            if count < 0 then
                return false, after
            end
            return read_elements(text, after, count)
        elseif kind == "+" then
            return { ok = line }, after
        elseif kind == "-" then
            return { err = line }, after
        elseif kind == "_" then
            return nil, after
        elseif kind == "," then
            return { double = tonumber(line) or (line == "inf" and raw.huge or -raw.huge) }, after
        elseif kind == "%" then
            local parts, map = nil, {}
            parts, at = read_elements(text, after, 2 * tonumber(line))
            for index = 1, #parts, 2 do
                map[parts[index]] = parts[index + 1]
            end
            return { map = map }, at
        elseif kind == "~" then
            local parts, set = nil, {}
            parts, at = read_elements(text, after, tonumber(line))
            for _, part in ipairs(parts) do
                set[part] = true
            end
            return { set = set }, at
        end
        error("unknown reply " .. kind)
    end

    ---------------------------------------------------------------------------------------------- the script's reply

    local script_protocol = 2
    local null = client_protocol == 3 and "_\r\n" or "$-1\r\n"
    local write_reply

    local function write_line(mark, text)
        return mark .. raw.gsub(text, "[\r\n]", " ") .. "\r\n"
    end

    local function write_text(text)
        return "$" .. #text .. "\r\n" .. text .. "\r\n"
    end

    local function write_number(number)
        if number ~= number or number >= 2 ^ 63 or number < -2 ^ 63 then
            return ":-9223372036854775808\r\n"
        end
        return format(":%d\r\n", number)
    end

    local function write_pairs(mark, fields, has_values, depth)
        local parts, count = {}, 0
        for key, value in raw.next, fields do
            count = count + 1
            parts[#parts + 1] = write_reply(key, depth)
            if has_values then
                parts[#parts + 1] = write_reply(value, depth)
            end
        end
        if client_protocol ~= 3 then
            mark, count = "*", #parts
        end
        return mark .. count .. "\r\n" .. concat(parts)
    end

    write_reply = function(value, depth)
        local kind = type(value)
        if kind == "string" then
            return write_text(value)
        elseif kind == "number" then
            return write_number(value)
        elseif kind == "boolean" then
            if client_protocol == 3 and script_protocol == 3 then
                return value and "#t\r\n" or "#f\r\n"
            end
            return value and ":1\r\n" or null
        elseif kind ~= "table" then
            return null
        elseif depth > 1000 then
            return "-ERR reached lua stack limit\r\n"
        end
        local get = raw.rawget
        if type(get(value, "err")) == "string" then
            return write_line("-", value.err)
        elseif type(get(value, "ok")) == "string" then
            return write_line("+", value.ok)
        elseif type(get(value, "double")) == "number" then
            local text = format("%.17g", value.double)
            return client_protocol == 3 and "," .. text .. "\r\n" or write_text(text)
        elseif type(get(value, "map")) == "table" then
            return write_pairs("%", value.map, true, depth + 1)
        elseif type(get(value, "set")) == "table" then
            return write_pairs("~", value.set, false, depth + 1)
        elseif type(get(value, "big_number")) == "string" then
            return client_protocol == 3 and write_line("(", value.big_number) or write_text(value.big_number)
        elseif type(get(value, "verbatim_string")) == "table" then
            local text = value.verbatim_string
            if type(text.string) == "string" and type(text.format) == "string" then
                if client_protocol ~= 3 then
                    return write_text(text.string)
                end
                return format("=%d\r\n%s:", #text.string + 4, sub(text.format, 1, 3)) .. text.string .. "\r\n"
            end
        end
        local parts, index = {}, 1
        while true do
            local part = get(value, index)
            if part == nil then
                return "*" .. #parts .. "\r\n" .. concat(parts)
            end
            parts[index] = write_reply(part, depth + 1)
            index = index + 1
        end
    end

    ---------------------------------------------------------------------------------------------------- redis.call

    local function run_command(...)
        local count = select("#", ...)
        if count == 0 then
            return { err = "ERR Please specify at least one argument for this redis lib call" }
        end
        local words, size = { ... }, 0
        for index = 1, count do
            local word = words[index]
            local kind = type(word)
            if kind == "number" then
                word = format("%.17g", word)
                words[index] = word
            elseif kind ~= "string" then
                return { err = "ERR Lua redis lib command arguments must be strings or integers" }
            end
            size = size + #word
        end
        charge(100 + size / 16)
        note_growth(USUAL)
        local reply = ask("call", script_protocol, unpack(words, 1, count))
        memory = count_memory("count")
        return (read_reply(reply, 1))
    end

    local function call(...)
        local reply = run_command(...)
        if type(reply) == "table" and reply.err then
            error(reply)
        end
        return reply
    end

    local function single_field(name)
        return function(...)
            local text = ...
            if select("#", ...) ~= 1 or type(text) ~= "string" then
                return { err = "ERR wrong number or type of arguments" }
            end
            if name == "err" then
                text = raw.gsub(text, "^%-", "")
                text = find(text, " ", 1, true) and text or "ERR " .. text
            end
            return { [name] = text }
        end
    end

    local redis = {
        LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
        REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
        REDIS_VERSION = "7.0.15", REDIS_VERSION_NUM = 0x0007000f,
        call = call,
        pcall = run_command,
        error_reply = single_field("err"),
        status_reply = single_field("ok"),
        breakpoint = function() return false end,
        debug = function() end,
        replicate_commands = function() return true end,
        set_repl = function() end,
    }

    function redis.sha1hex(...)
        if select("#", ...) ~= 1 then
            fail("ERR wrong number of arguments")
        end
        local text = text_of((...), 1)
        charge(#text / 8)
        return ask("sha1", text)
    end

    function redis.setresp(...)
        local version = ...
        if select("#", ...) ~= 1 then
            fail("ERR redis.setresp() requires one argument.")
        elseif version ~= 2 and version ~= 3 then
            fail("ERR RESP version must be 2 or 3.")
        end
        script_protocol = version
    end

    function redis.log(...)
        local level = ...
        if select("#", ...) < 2 then
            fail("ERR redis.log() requires two arguments or more.")
        elseif type(level) ~= "number" then
            fail("ERR First argument must be a number (log level).")
        elseif level < 0 or level > 3 then
            fail("ERR Invalid debug level.")
        end
    end

    function redis.acl_check_cmd(...)
        if select("#", ...) == 0 then
            fail("ERR Please specify at least one argument for this redis.acl_check_cmd() call")
        end
        local words = { ... }
        for index = 1, select("#", ...) do
            words[index] = text_of(words[index], index)
            charge(#words[index] / 16)
        end
        local allowed = ask("allowed", unpack(words))
        if allowed == 0 then
            fail("ERR Invalid command passed to redis.acl_check_cmd()")
        end
        return allowed == 1
    end

    ----------------------------------------------------------------------------------------------------- libraries

    local function copy(library)
        local copied = {}
        for name, value in raw.next, library do
            copied[name] = value
        end
        return copied
    end

    local strings, tables, numbers = copy(string), copy(table), copy(math)
    strings.dump = nil

    -- These take time with the length of a string, and may create nothing new.
    for _, name in ipairs({ "lower", "upper", "reverse", "format", "byte", "char" }) do
        local plain = strings[name]
        strings[name] = for_scripts(function(...)
            local size = 0
            for index = 1, select("#", ...) do
                local value = select(index, ...)
                size = size + (type(value) == "string" and #value or 1)
            end
            charge(size / 4)
            return plain(...)
        end, name)
    end

    strings.rep = for_scripts(function(text, count)
        text = text_of(text, 1)
        local times = tonumber(count) or bad_argument(2, "number expected, got " .. (count == nil and "no value" or type(count)))
        if text == "" or not (times >= 1) then
            return "" -- Lua itself would count up to two billion for nothing
        end
        local size = #text * times
        charge(size / 4)
        note_growth(USUAL)
        local result = raw.string_rep(text, times)
        note_string(size)
        return result
    end, "rep")

    -- Matching a pattern can take time without end, inside one instruction. So patterns are matched by Lua code, whose
    -- steps count. A search for plain text is left to Lua itself.
    local patterns
    for _, name in ipairs({ "find", "match", "gmatch", "gsub" }) do
        strings[name] = for_scripts(function(text, pattern, ...)
            text, pattern = text_of(text, 1), text_of(pattern, 2)
            local init, is_plain = ...
            if name == "find" and (is_plain or not find(pattern, "[%^%$%*%+%?%.%(%[%%%-]")) then
                charge(#text * #pattern / 64)
                return find(text, pattern, init, true)
            end
            patterns = patterns or modules("patterns")(charge, for_scripts)
            return patterns[name](text, pattern, ...)
        end, name)
    end
    strings.gfind = strings.gmatch
    debug.getmetatable("").__index = strings

    tables.sort = for_scripts(function(list, is_before)
        charge(type(list) == "table" and 20 * #list or 0)
        return raw.sort(list, is_before)
    end, "sort")

    tables.concat = for_scripts(function(list, ...)
        charge(type(list) == "table" and #list or 0)
        note_growth(USUAL)
        local result = concat(list, ...)
        note_string(#result)
        return result
    end, "concat")

    for _, name in ipairs({ "insert", "remove" }) do
        local plain = table[name]
        tables[name] = for_scripts(function(list, ...)
            if type(list) == "table" and select("#", ...) > (name == "insert" and 1 or 0) then
                charge(#list / 8)
                local place = name == "insert" and tonumber((...)) or 0
                if not (place >= 0 and place < 2 ^ 31) then
                    charge(raw.abs(place)) -- Lua moves every element from there on, also those that do not exist
                end
            end
            return plain(list, ...)
        end, name)
    end

    numbers.random = for_scripts(function(lower, upper)
        local drawn = ask("random") % 2147483647 / 2147483647
        if not lower then
            return drawn
        elseif not upper then
            lower, upper = 1, lower
        end
        if lower > upper then
            bad_argument(lower == 1 and 1 or 2, "interval is empty")
        end
        return floor(drawn * (upper - lower + 1)) + lower
    end, "random")

    numbers.randomseed = for_scripts(function(seed)
        seed = tonumber(seed)
        if not (seed and raw.abs(seed) < raw.huge) then
            bad_argument(1, "finite number expected")
        end
        ask("seed", seed)
    end, "randomseed")

    --------------------------------------------------------------------------------------------------------- basics

    local globals, bound_key
    local nothing = raw.newproxy() -- cjson.null
    local names, named = {}, 0

    -- Addresses differ from process to process, so values without a text of their own are numbered.
    local function to_text(value)
        local kind = type(value)
        if kind == "number" or kind == "string" or kind == "boolean" or kind == "nil" then
            return tostring(value)
        elseif value == nothing then
            return "userdata: (nil)"
        end
        local meta = debug.getmetatable(value)
        if meta and raw.rawget(meta, "__tostring") then
            return tostring(value)
        end
        if not names[value] then
            named = named + 1
            names[value] = format("%s: 0x%012x", kind, named)
        end
        return names[value]
    end

    -- The place of a table, function or coroutine among the keys of a table depends on its address. So they cannot be keys:
    -- `translate` puts this function around what stands in brackets.
    bound_key = function(key)
        local kind = type(key)
        if kind == "table" or kind == "function" or kind == "thread" or kind == "userdata" then
            error("a " .. kind .. " cannot be a key here: its place would differ from replica to replica", 2)
        end
        return key
    end

    local function compile(text, name)
        charge(#text)
        local chunk, problem = raw.loadstring(ask("translate", text), name or text)
        if not chunk then
            return nil, problem
        end
        raw.setfenv(chunk, globals)
        return function()
            return chunk(bound_key)
        end
    end

    local function new_coroutine(body)
        look() -- its last instructions, fewer than LOOK_EVERY, are never counted
        local created = raw.create(body)
        sethook(created, look, "", LOOK_EVERY)
        return created
    end

    local function resume(thread, ...)
        return settle(raw.resume(thread, ...))
    end

    -- The handler of `xpcall` runs after the call has ended. Lua would run it at once, uncounted if the hook has failed.
    local function handle(handler, is_well, ...)
        if is_well then
            return true, ...
        end
        local _, handled = settle(pcall(handler, (...)))
        return false, handled
    end

    -- Lua 5.1 counts the results of `unpack` in 32 bits, and writes beyond its stack if that overflows.
    local function checked_unpack(list, first, last)
        local from, to = tonumber(first) or 1, tonumber(last) or type(list) == "table" and #list or 0
        if not (raw.abs(from) < 2 ^ 29 and raw.abs(to) < 2 ^ 29) then
            error("too many results to unpack", 0)
        end
        return unpack(list, first, last)
    end

    local READ_ONLY = "Attempt to modify a readonly table"
    globals = {
        KEYS = keys, ARGV = arguments, _VERSION = _VERSION, redis = redis,
        string = strings, table = tables, math = numbers,
        assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next, pairs = pairs,
        rawequal = rawequal, rawget = rawget, select = select, setmetatable = setmetatable, tonumber = tonumber,
        tostring = to_text, type = type, unpack = for_scripts(checked_unpack, "unpack"),
        collectgarbage = function(option) return 0 end,
        gcinfo = function() return 0 end,
        pcall = function(...) return settle_call(settle(pcall(...))) end,
        xpcall = function(body, handler) return handle(handler, settle(pcall(body))) end,
        rawset = function(list, key, value)
            if list == globals then
                fail("ERR " .. READ_ONLY)
            end
            return rawset(list, bound_key(key), value)
        end,
        loadstring = for_scripts(function(text, name)
            return compile(text_of(text, 1), name)
        end, "loadstring"),
        load = function(read, name)
            local parts = {}
            repeat
                local part = read()
                parts[#parts + 1] = part
            until not part or part == ""
            return compile(concat(parts), name or "=(load)")
        end,
        coroutine = {
            create = new_coroutine, resume = resume, running = raw.running, status = raw.status, yield = raw.yield,
            wrap = function(body)
                local thread = new_coroutine(body)
                local function pass(is_well, ...)
                    if not is_well then
                        error((...), 0)
                    end
                    return ...
                end
                return function(...)
                    return pass(resume(thread, ...))
                end
            end,
        },
    }
    globals._G = globals
    setmetatable(globals, {
        __index = function(_, name)
            if name == "cjson" or name == "cmsgpack" or name == "struct" or name == "bit" then
                local module = modules(name)(ask, charge, for_scripts, nothing)
                raw.rawset(globals, name, module)
                return module
            end
            error("Script attempted to access nonexistent global variable '" .. to_text(name) .. "'", 2)
        end,
        __newindex = function()
            error(READ_ONLY, 2)
        end,
    })

    -------------------------------------------------------------------------------------------------------- the run

    local chunk, problem = raw.loadstring(source, CHUNK)
    if not chunk then
        return write_line("-", "ERR Error compiling " .. (is_library and "function: " or "script (new function): ") .. problem)
    elseif not (keys or is_library) then
        return nil -- it was only to be compiled
    end
    local library = is_library and modules("library")(fail, redis, to_text, READ_ONLY)
    local is_loading = is_library
    raw.setfenv(chunk, library and library.environment or globals)
    for _, texts in ipairs({ { source }, keys or {}, arguments or {} }) do
        for _, text in ipairs(texts) do
            longest = raw.max(longest, #text / 1024 * USUAL)
        end
    end
    sethook(look, "", LOOK_EVERY)

    local function run()
        if not library then
            return write_reply(chunk(bound_key), 0)
        end
        chunk(bound_key)
        is_loading = false
        if not keys then
            return write_reply(library.list, 0)
        end
        globals.KEYS, globals.ARGV = nil, nil
        redis.breakpoint, redis.debug, redis.replicate_commands = nil, nil, nil
        return write_reply(library.find(name, globals)(keys, arguments), 0)
    end

    local is_well, result = raw.xpcall(run, function(raised)
        local text = over
        if not text and type(raised) == "table" then
            local told = raw.rawget(raised, "err")
            text = (type(told) == "string" or type(told) == "number") and told or "ERR unknown error"
        end
        text = text or "ERR " .. without_place(to_text(raised))
        if is_loading then
            return "ERR Error registering functions: " .. text
        end
        return text .. " script: " .. name .. ", on " .. CHUNK .. ":" .. line_of_script() .. "."
    end)
    sethook()
    ask("used", used)
    if is_well and not over then
        return result
    elseif result == "not enough memory" then
        result = TOO_MUCH_MEMORY
    end
    return write_line("-", over and not find(tostring(result), over, 1, true) and over or tostring(result))
end
