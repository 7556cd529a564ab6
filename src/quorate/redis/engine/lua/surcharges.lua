-- From state format 4 on, these functions pay for work that neither their instructions nor their sizes show.

local box = ...
local charge, globals, gmatch, made, type = box.charge, box.globals, string.gmatch, box.guards["guard made"], type
local ipairs, strings = ipairs, box.viewed[globals.string]

local PARSED_NUMBER = 100
local NAMED_VALUE = 150
local VISITED_ELEMENT = 20
local NEW_TABLE = 70
local NEW_STRING = 400
local REPETITION = 1.5
local LAYOUT_BYTE = 5
local QUOTED_BYTE = 2.5
local LONG_FLOAT = 8000 -- up to 400 digits

-- The wrappers end in tail calls, so errors still name the line of the script.
local char, format, rep, tonumber, tostring = strings.char, strings.format, strings.rep, globals.tonumber, globals.tostring

local function conversion(letter, value)
    local is_text = type(value) == "string"
    if letter == "s" or letter == "q" then
        return not is_text and box.NUMBER_TO_TEXT or letter == "q" and QUOTED_BYTE * #value or 0
    end
    local number = box.number_of(value) or 0
    if letter == "d" or letter == "x" then
        return 0
    end
    return (number > 1e20 or number < -1e20) and LONG_FLOAT or box.NUMBER_TO_TEXT
end

function strings.format(...)
    local values, place, layout = { ... }, 1, ...
    if type(layout) == "string" then
        charge(NEW_STRING + LAYOUT_BYTE * #layout)
        for letter in gmatch(layout, "%%[-+ #.0-9]*(.)") do
            if letter ~= "%" then
                place = place + 1
                charge(conversion(letter, values[place]))
            end
        end
    end
    return format(...)
end

function strings.char(...)
    charge(NEW_STRING)
    for _, value in ipairs({ ... }) do
        if type(value) == "string" then
            charge(PARSED_NUMBER + #value)
        end
    end
    return char(...)
end

function strings.rep(text, count)
    local times = text ~= "" and box.number_of(count) or 0
    charge(times > 0 and NEW_STRING / 2 + REPETITION * times or 0)
    return rep(text, count)
end

local tables = box.viewed[globals.table]
local maxn = tables.maxn

function tables.maxn(list)
    charge(type(list) == "table" and VISITED_ELEMENT * #list or 0)
    return maxn(list)
end

function globals.tonumber(...)
    charge(PARSED_NUMBER)
    return tonumber(...)
end

function globals.tostring(value)
    if type(value) == "number" then
        local text = tostring(value)
        made(text)
        return text
    end
    charge(type(value) == "string" and 0 or NAMED_VALUE)
    return tostring(value)
end

------------------------------------------------------------------------ what the shared files use after `SINCE_4`

local byte, charged, find = string.byte, box.charged, string.find

local MODULE_STRING = 140
local SAMPLES = 16

-- A string that exceeds the CPU's caches is slower to copy.
function box.uncached_price(size, price)
    return price + math.min(price * size / 2 ^ 22, 0.5)
end

-- For each byte of the text. Lua calls memchr and memcmp wherever the first byte matches, which is this *share* of all.
function box.search_price(text, pattern, share)
    return #pattern == 1 and 1 / 96 + #text / 2 ^ 28 or 0.35 + 2 * share + #pattern / 64
end

-- Estimates the share from samples, whose uneven gaps keep them out of step with a repeating text.
function box.long_search_price(text, pattern, last, passed)
    local first, matches = byte(pattern), 0
    for sample = 1, #pattern > 1 and SAMPLES or 0 do
        if byte(text, (last or #text) - sample * 2654435761 % passed) == first then
            matches = matches + 1
        end
    end
    return box.search_price(text, pattern, matches / SAMPLES)
end

function box.new_reply(name, text)
    charge(NEW_TABLE)
    return { [name] = text }
end

-- Most keys and short values need no escapes.
function charged.is_plain_json(text)
    return #text < 32 and not find(text, "[^#-.0-Z_-z]")
end

for _, name in ipairs({ "char", "format" }) do
    local plain = string[name]
    charged.string[name] = function(...)
        charge(MODULE_STRING)
        return plain(...)
    end
end

-- For cmsgpack. Garbage is never collected, so new tables for each value would use up a script's memory.
charged.INTEGER_MARKS, charged.STRING_MARKS, charged.SIZES = { 204, 205, 206, 207 }, { 217, 218, 219 }, { 1, 2, 4, 8 }
charged.SINCE_4 = SINCE_4 -- saves a lookup through the metatable
