-- The functions that `quorate.redis.engine.lua_bytecode` puts into scripts, but for `power` (numbers.lua).

local box = ...
local guards, charge, reserve, error, select, type = box.guards, box.charge, box.reserve, error, select, type

local NUMBER_AS_TEXT = 200 -- converting a number takes as long as joining so many bytes
local JOINED_BYTE = 2
local HASHED_WELL = PRICE.uncounted_result -- bytes
local MANY_STRINGS = 200000
local byte = string.byte

-- The place of a table, function or coroutine among the keys of a table depends on its address. So they cannot be keys.
guards["guard key"] = function(key)
    local kind = type(key)
    if kind ~= "string" and kind ~= "number" and kind ~= "boolean" and key ~= nil then
        error("a " .. kind .. " cannot be a key here: its place would differ from replica to replica", 2)
    end
end

guards["guard numbers"] = function(one, other)
    if type(one) == "string" then
        charge(100 + PRICE.parsed_byte * #one)
    end
    if other and type(other) == "string" then
        charge(100 + PRICE.parsed_byte * #other)
    end
end

guards["guard compare"] = function(one, other)
    if type(one) == "string" and type(other) == "string" then
        charge(10 * (#one < #other and #one or #other)) -- each zero byte costs a call of strcoll
    end
end

guards["guard join"] = function(a, b, c, d)
    local size = (type(a) == "string" and #a or NUMBER_AS_TEXT) + (type(b) == "string" and #b or NUMBER_AS_TEXT)
    if c then
        size = size + (type(c) == "string" and #c or NUMBER_AS_TEXT)
    end
    if d then
        size = size + (type(d) == "string" and #d or NUMBER_AS_TEXT)
    end
    reserve(size, JOINED_BYTE)
end

-- The bytes of the first values of a list, as text.
function box.size_of(values, count)
    local size = 0
    for index = 1, count do
        local value = values[index]
        size = size + (type(value) == "string" and #value or NUMBER_AS_TEXT)
    end
    return size
end

guards["guard join many"] = function(...)
    reserve(box.size_of({ ... }, select("#", ...)), JOINED_BYTE)
end

-- Lua hashes only 32 bytes of a string, and compares each new one with all that have its hash. Long strings that differ in
-- a counter often have the same. Short ones do too, once there are very many.
guards["guard made"] = function(text)
    local made = box.made + 1
    box.made = made
    if made > MANY_STRINGS then
        charge(made / 200)
    end
    if type(text) ~= "string" or #text <= HASHED_WELL then
        return
    end
    box.alike = box.alike or { hashes = {}, counts = {} }
    local hashes, counts, size = box.alike.hashes, box.alike.counts, #text
    local hash = hashes[text]
    if not hash then
        local step = (size - size % 32) / 32 + 1
        hash = size
        for place = size, step, -step do
            hash = (hash * 257 + byte(text, place)) % 4294967291
        end
        hashes[text], counts[hash] = hash, (counts[hash] or 0) + 1
    end
    charge(counts[hash] * (30 + size / 8))
end

-- Charges for a long string that a library function has made, as `guard made` does after `..`. Short ones are not
-- counted. Returns its arguments.
function box.noted(text, ...)
    if #text > HASHED_WELL then
        guards["guard made"](text)
    end
    return text, ...
end

guards["guard values"] = function(...)
    charge(PRICE.passed_value * select("#", ...))
end
