-- The table `string`. Its functions take time with the length of a string, and charge for that.

local box = ...
local charge, for_scripts, number_of, reserve, text_of = box.charge, box.for_scripts, box.number_of, box.reserve, box.text_of
local byte, find, gsub, rep, sub = string.byte, string.find, string.gsub, string.rep, string.sub
local int_of, integer_of, noted, select, type = box.int_of, box.integer_of, box.noted, select, type

local BUFFERED = 4 -- Lua builds a long string in pieces, which stay in memory: so many times its length
local ESCAPE = byte("%")
local RANGE_TO_ESCAPE = "%-%%[%%%]]"

local strings, charged = {}, box.charged.string

local checked_len = for_scripts(function(...)
    return #text_of((...), 1, select("#", ...))
end, "len")

function strings.len(...)
    local text = ...
    return type(text) == "string" and #text or checked_len(...)
end

for _, name in ipairs({ "lower", "upper", "reverse" }) do
    local plain = string[name]
    charged[name] = function(text)
        text = text_of(text, 1)
        reserve(BUFFERED * #text, PRICE.mapped_byte)
        return noted(plain(text))
    end
    strings[name] = for_scripts(charged[name], name)
end

for _, name in ipairs({ "format", "char" }) do
    local plain = string[name]
    strings[name] = for_scripts(function(...)
        reserve(BUFFERED * box.size_of({ ... }, select("#", ...)), PRICE.format_input_byte)
        local result = plain(...)
        charge(PRICE.format_output_byte * #result)
        return noted(result)
    end, name)
end

function charged.sub(text, first, last)
    local part = sub(text, first, last)
    if #part > PRICE.uncounted_part then
        reserve(#part, PRICE.copied_byte)
        noted(part)
    end
    return part
end

strings.sub = for_scripts(function(text, first, last)
    return charged.sub(text_of(text, 1), integer_of(first, 2), last ~= nil and integer_of(last, 3) or -1)
end, "sub")

local function counted(...)
    charge(PRICE.passed_value * select("#", ...))
    return ...
end
box.counted = counted

strings.byte = for_scripts(function(text, first, last)
    text, first = text_of(text, 1), first == nil and 1 or integer_of(first, 2)
    return counted(byte(text, first, last == nil and first or integer_of(last, 3)))
end, "byte")

strings.rep = for_scripts(function(text, count)
    text, count = text_of(text, 1), number_of(count, 2)
    if text == "" or not (count >= 1) then
        return "" -- Lua itself would count up to two billion for nothing
    end
    reserve(#text * count, PRICE.repeated_byte)
    return noted(rep(text, count))
end, "rep")

-- The modules search with patterns that pass each character once.
function charged.find(text, pattern, init, is_plain)
    local first, last, one, two = find(text, pattern, init, is_plain)
    local passed = (last or is_plain and #text or 0) - (init or 1)
    if passed > 16 then
        charge(PRICE.scanned_byte * passed)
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
    local a_place = SINCE_4 and box.search_price(text, pattern, 1) or 4 + #pattern / 16
    if #pattern > 256 then
        charge(#text * a_place)
    end
    local first, last = find(text, pattern, init, true)
    init = init < 0 and #text + init or init
    local passed = (last or #text) - (init > 0 and init <= #text and init or 0)
    charge(passed > 0 and passed * (SINCE_4 and passed > 2048 and box.long_search_price(text, pattern, last, passed) or a_place) or 0)
    if first then
        return first, last
    end
    return nil
end

-- State format 2 shares patterns.lua, so that file cannot change. The next functions adapt what it reads unlike Lua.

-- Lua takes the zero byte that ends a string for the character that a last `%` escapes.
local function replacement_of(replace)
    if type(replace) ~= "string" then
        return replace
    end
    local last = #replace
    while last > 0 and byte(replace, last) == ESCAPE do
        last = last - 1
    end
    if (#replace - last) % 2 == 0 then
        return replace
    end
    reserve(#replace, 2)
    return replace .. "\0"
end

-- The place of the `]` that ends the set which begins at *first*, if there is one.
local function end_of_set(pattern, first)
    local at = sub(pattern, first + 1, first + 1) == "^" and first + 2 or first + 1
    repeat
        at = at + (byte(pattern, at) == ESCAPE and 2 or 1)
    until at > #pattern or sub(pattern, at, at) == "]"
    return at <= #pattern and at or nil
end

-- The same set without ranges. Lua itself says what is in it.
local function spelled_out(set)
    charge(256 * (200 + 4 * #set))
    local members = {}
    for code = 0, 255 do
        local member = string.char(code)
        if find(member, set) then
            members[#members + 1] = code == 0 and "%z" or find(member, "%w") and member or "%" .. member
        end
    end
    return #members == 0 and "[^%z%Z]" or "[" .. table.concat(members) .. "]"
end

-- A `%` that ends a range, as in `[+-%%]`, is an escape while Lua looks for the end of the set, but not while it matches.
local function with_plain_sets(pattern)
    if not find(pattern, RANGE_TO_ESCAPE) then
        return pattern
    end
    local parts, at = {}, 1
    while at <= #pattern do
        local two = sub(pattern, at, at + 1)
        local last = two == "%b" and at + 3 or byte(two) == ESCAPE and at + 1 or at
        if sub(two, 1, 1) == "[" then
            last = end_of_set(pattern, at)
        end
        if not last then
            parts[#parts + 1] = "[" -- it has no end, whatever follows
            break
        end
        local part = sub(pattern, at, last)
        parts[#parts + 1] = sub(part, 1, 1) == "[" and find(part, RANGE_TO_ESCAPE) and spelled_out(part) or part
        at = last + 1
    end
    return box.charged.table.concat(parts)
end

local function unless_nil(...)
    if (...) ~= nil then
        return ...
    end
end

-- An iterator of gmatch that has come to its end returns nothing, not nil.
function box.for_gmatch(step)
    return for_scripts(function()
        return unless_nil(step())
    end)
end

-- Matching a pattern can take time without end, inside one instruction. So patterns are matched by Lua code, whose steps
-- count. A search for plain text is left to Lua itself.
for _, name in ipairs({ "find", "match", "gmatch", "gsub" }) do
    strings[name] = for_scripts(function(text, pattern, third, fourth)
        text, pattern = text_of(text, 1), text_of(pattern, 2)
        charge(30 * #pattern)
        if name == "gsub" then
            third, fourth = replacement_of(third), fourth == nil and #text + 1 or int_of(fourth, 4)
        elseif name ~= "gmatch" then
            third = third == nil and 1 or integer_of(third, 3)
        end
        if name == "find" and (fourth or not find(pattern, "[%^%$%*%+%?%.%(%[%%%-]")) then
            return find_plain(text, pattern, third)
        end
        return box.instance("patterns")[name](text, with_plain_sets(pattern), third, fourth)
    end, name)
end
strings.gfind = strings.gmatch

box.globals.string = box.read_only(strings, true)
local metatable = getmetatable("")
metatable.__index, metatable.__metatable = strings, box.read_only({ __index = box.globals.string }, true)
