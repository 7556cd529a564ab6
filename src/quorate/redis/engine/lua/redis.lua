-- The table `redis`.

local box = ...
local ask, call_host, charge, command, fail = box.ask, box.call_host, box.charge, box.command, box.fail
local read_reply, reserve, text_of = box.read_reply, box.reserve, box.text_of
local error, find, format, select, sub, type, unpack = error, string.find, string.format, select, string.sub, type, unpack

local LISTED_MAX = 32 -- more words go to Python in a table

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
            -- Both give the same digits, but the first is five times as quick.
            local is_whole = word % 1 == 0 and word ~= 0 and word < 1e15 and word > -1e15
            if not is_whole then
                charge(box.NUMBER_TO_TEXT)
            end
            word = format(is_whole and "%d" or "%.17g", word)
            words[index] = word
        elseif kind ~= "string" then
            return { err = "ERR Lua redis lib command arguments must be strings or integers" }
        end
        size = size + #word
    end
    if size > 256 then
        reserve(size, 8) -- Python gets a copy, and may keep it
    end
    local reply
    if count > LISTED_MAX then
        reply = call_host(command, box.script_protocol, words)
    else
        reply = call_host(command, box.script_protocol, unpack(words))
    end
    if reply == "+OK\r\n" then
        return { ok = "OK" }
    elseif #reply > 256 then
        reserve(#reply, PRICE.reply_byte)
    end
    return (read_reply(reply, 1))
end

local function is_text(value)
    return type(value) == "string" or type(value) == "number"
end

-- Redis takes what is no number for 0.
local function integer_or_zero(value)
    return box.integer_of(box.number_of(value) or 0)
end

local function single_field(name)
    return function(...)
        local text = ...
        if select("#", ...) ~= 1 or type(text) ~= "string" then
            return { err = "ERR wrong number or type of arguments" }
        end
        if name == "err" then
            reserve(2 * #text, PRICE.error_reply_byte)
            text = sub(text, 1, 1) == "-" and sub(text, 2) or text
            text = find(text, " ", 1, true) and text or "ERR " .. text
        end
        return SINCE_4 and box.new_reply(name, text) or { [name] = text }
    end
end

local redis = {
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    REDIS_VERSION = "7.0.15", REDIS_VERSION_NUM = 0x0007000f,
    pcall = run_command,
    error_reply = single_field("err"),
    status_reply = single_field("ok"),
}

function redis.call(...)
    local reply = run_command(...)
    if type(reply) == "table" and reply.err then
        error(reply)
    end
    return reply
end

function redis.sha1hex(...)
    if select("#", ...) ~= 1 then
        fail("ERR wrong number of arguments")
    end
    local text = is_text((...)) and text_of((...), 1) or ""
    charge(PRICE.sha1_byte * #text)
    return ask("sha1", text)
end

function redis.setresp(...)
    local version = integer_or_zero((...))
    if select("#", ...) ~= 1 then
        fail("ERR redis.setresp() requires one argument.")
    elseif version ~= 2 and version ~= 3 then
        fail("ERR RESP version must be 2 or 3.")
    end
    box.script_protocol = version
end

-- All replicas run a script, so the flags change nothing.
function redis.set_repl(...)
    local flags = integer_or_zero((...))
    if select("#", ...) ~= 1 then
        fail("ERR redis.set_repl() requires two arguments.") -- the words of Redis, which wants one too
    elseif flags < 0 or flags > redis.REPL_ALL then
        fail("ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
    end
end

function redis.log(...)
    local level = box.number_of((...))
    if select("#", ...) < 2 then
        fail("ERR redis.log() requires two arguments or more.")
    elseif not level then
        fail("ERR First argument must be a number (log level).")
    end
    level = box.integer_of(level)
    if level < 0 or level > 3 then
        fail("ERR Invalid debug level.")
    end
end

function redis.acl_check_cmd(...)
    local words, count = { ... }, select("#", ...)
    if count == 0 then
        fail("ERR Please specify at least one argument for this redis lib call")
    end
    for index = 1, count do
        if not is_text(words[index]) then
            fail("ERR Lua redis lib command arguments must be strings or integers")
        end
        words[index] = text_of(words[index], index)
    end
    reserve(box.size_of(words, count) + 200 * count, PRICE.acl_byte)
    local allowed = ask("allowed", words)
    if allowed == 0 then
        fail("ERR Invalid command passed to redis.acl_check_cmd()")
    end
    return allowed == 1
end

local of_scripts = {
    breakpoint = function() return false end,
    debug = function() end,
    replicate_commands = function() return true end,
}
for name, value in pairs(redis) do
    of_scripts[name] = value
end
box.redis_of_scripts, box.redis_of_functions = box.read_only(of_scripts, true), box.read_only(redis, true)
