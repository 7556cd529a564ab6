-- The table `string`. Its functions take time with the length of a string, and charge for that.

local box = ...
local charge, for_scripts, number_of, reserve, text_of = box.charge, box.for_scripts, box.number_of, box.reserve, box.text_of
local byte, find, gsub, rep, sub = string.byte, string.find, string.gsub, string.rep, string.sub
local noted, select, type, whole = box.noted, select, type, box.whole

local BUFFERED = 4 -- Lua builds a long string in pieces, which stay in memory: so many times its length

local strings, charged = { len = string.len }, box.charged.string

-- Lua would convert a string to a number itself, without paying.
local function as_number(value)
    return type(value) == "string" and number_of(value) or value
end

for _, name in ipairs({ "lower", "upper", "reverse" }) do
    local plain = string[name]
    charged[name] = function(text)
        text = text_of(text, 1)
        reserve(BUFFERED * #text, 2)
        return noted(plain(text))
    end
    strings[name] = for_scripts(charged[name], name)
end

for _, name in ipairs({ "format", "char" }) do
    local plain = string[name]
    strings[name] = for_scripts(function(...)
        reserve(BUFFERED * box.size_of({ ... }, select("#", ...)), 1)
        local result = plain(...)
        charge(10 * #result)
        return noted(result)
    end, name)
end

function charged.sub(text, first, last)
    local part = sub(text, first, last)
    if #part > 64 then
        reserve(#part, 1)
        noted(part)
    end
    return part
end

strings.sub = for_scripts(function(text, first, last)
    return charged.sub(text_of(text, 1), number_of(first, 2), as_number(last))
end, "sub")

local function counted(...)
    charge(30 * select("#", ...))
    return ...
end
box.counted = counted

strings.byte = for_scripts(function(text, first, last)
    return counted(byte(text_of(text, 1), as_number(first), as_number(last)))
end, "byte")

strings.rep = for_scripts(function(text, count)
    text, count = text_of(text, 1), number_of(count, 2)
    if text == "" or not (count >= 1) then
        return "" -- Lua itself would count up to two billion for nothing
    end
    reserve(#text * count, 5)
    return noted(rep(text, count))
end, "rep")

-- The modules search with patterns that pass each character once.
function charged.find(text, pattern, init, is_plain)
    local first, last, one, two = find(text, pattern, init, is_plain)
    local passed = (last or is_plain and #text or 0) - (init or 1)
    if passed > 16 then
        charge(10 * passed)
    end
    return first, last, one, two
end

function charged.gsub(text, pattern, replace)
    local size = BUFFERED * #text
    reserve(size, 5)
    return noted(gsub(text, pattern, type(replace) ~= "function" and replace or function(...)
        local part = replace(...)
        size = size + BUFFERED * #part
        reserve(size, 0)
        charge(BUFFERED * #part)
        return part
    end))
end

local function find_plain(text, pattern, init)
    local a_place = 4 + #pattern / 16
    if #pattern > 256 then
        charge(#text * a_place)
    end
    local first, last = find(text, pattern, init, true)
    init = init and (init < 0 and #text + init or init)
    local passed = (last or #text) - (init and init > 0 and init <= #text and init or 0)
    charge(passed > 0 and passed * a_place or 0)
    if first then
        return first, last
    end
    return nil
end

-- Matching a pattern can take time without end, inside one instruction. So patterns are matched by Lua code, whose steps
-- count. A search for plain text is left to Lua itself.
for _, name in ipairs({ "find", "match", "gmatch", "gsub" }) do
    strings[name] = for_scripts(function(text, pattern, third, fourth)
        text, pattern = text_of(text, 1), text_of(pattern, 2)
        charge(30 * #pattern)
        if name == "gsub" then
            fourth = whole(fourth, 4)
        elseif name ~= "gmatch" then
            third = whole(third, 3)
        end
        if name == "find" and (fourth or not find(pattern, "[%^%$%*%+%?%.%(%[%%%-]")) then
            return find_plain(text, pattern, third)
        end
        return box.instance("patterns")[name](text, pattern, third, fourth)
    end, name)
end
strings.gfind = strings.gmatch

box.globals.string = box.read_only(strings, true)
local metatable = getmetatable("")
metatable.__index, metatable.__metatable = strings, box.read_only({ __index = box.globals.string }, true)
