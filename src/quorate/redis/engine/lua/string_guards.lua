-- From state format 4 on, these replace the guards for strings in guards.lua.

local box = ...
local guards, charge, byte, find, type = box.guards, box.charge, string.byte, string.find, type
local reserve, select, NUMBER_TO_TEXT = box.reserve, select, box.NUMBER_TO_TEXT

local JOINED_BYTE = 1 / 24

-- Any other operand is a number, or has a metamethod.
local function joined_size(value)
    if type(value) == "string" then
        return #value
    end
    charge(NUMBER_TO_TEXT)
    return 0
end

guards["guard join"] = function(a, b, c, d)
    reserve(joined_size(a) + joined_size(b) + (c and joined_size(c) or 0) + (d and joined_size(d) or 0), JOINED_BYTE)
end

guards["guard join many"] = function(...)
    local values, size = { ... }, 0
    for index = 1, select("#", ...) do
        size = size + joined_size(values[index])
    end
    reserve(size, JOINED_BYTE)
end

-- Lua compares with strcoll, and calls it again after each zero byte.
guards["guard compare"] = function(one, other)
    if type(one) == "string" and type(other) == "string" then
        local shorter = #one < #other and one or other
        local size = #shorter
        if size > 64 and not find(shorter, "\0", 1, true) then
            charge(size * (1 / 44 + size / 2 ^ 26)) -- slower beyond the CPU's caches
        else
            charge(3.5 * size)
        end
    end
end

local SAMPLE_EVERY = 16 -- strings, on average
local MANY_STRINGS = 200000

-- Equal for strings that agree in their length and in the bytes that Lua hashes, which are at most 32.
local function hash_of(text)
    local size = #text
    local step, hash = (size - size % 32) / 32 + 1, size
    if step == 1 then
        return text
    end
    for place = size, step, -step do
        hash = (hash * 257 + byte(text, place)) % 4294967291
    end
    return hash
end

-- Estimates Lua's work to intern a string, which it compares with all others of the same hash.
local function interning(sample, text)
    local hash, weight = sample.hashes[text], 1
    if not hash then
        -- A new string stands for others that the sample has missed. One that recurs suggests that it has missed few.
        hash, weight = hash_of(text), SAMPLE_EVERY
        sample.hashes[text], sample.counts[hash] = hash, (sample.counts[hash] or 0) + 1
        sample.distinct = sample.distinct + weight
    end
    local crowding = sample.distinct > MANY_STRINGS and sample.distinct / 200 or 0 -- unequal hashes share buckets
    return crowding + weight * (sample.counts[hash] - 1) * (4 + #text / PRICE.compared_bytes_per_unit)
end

-- Tracking every string would take longer than Lua's own work, so this takes a sample. The gaps are pseudo-random, or a
-- loop that makes several strings could always show the same one. `box.made` counts up to the next sample.
guards["guard made"] = function(text)
    local made = box.made + 1
    box.made = made
    if made >= SAMPLE_EVERY and type(text) == "string" then
        local sample = box.alike or { hashes = {}, counts = {}, distinct = 0, random = 1 }
        sample.random = sample.random * 16807 % 2147483647
        box.alike, box.made = sample, sample.random % (SAMPLE_EVERY + 1) - SAMPLE_EVERY / 2
        charge(SAMPLE_EVERY * interning(sample, text))
    end
end
