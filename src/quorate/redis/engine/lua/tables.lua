-- The table `table`, and `unpack`. They take time with the length of a list, and charge for that.

local box = ...
local charge, check_writable, counted, for_scripts, int_of = box.charge, box.check_writable, box.counted, box.for_scripts, box.int_of
local compare = box.guards["guard compare"]
local concat, insert, rawget, remove, select, type, unpack = table.concat, table.insert, rawget, table.remove, select, type, unpack

local MOVED = PRICE.moved_element -- the work of moving an element
local NUMBER_BYTES_MAX = 24
local PLACE_MAX = 2 ^ 29 -- Lua 5.1 counts places in 32 bits, and writes beyond its stack if that overflows

local tables = { getn = table.getn, setn = table.setn }

local function check_table(list)
    if type(list) ~= "table" then
        box.expected("table", list, 1)
    end
end

local function place_of(value, number)
    local place = int_of(value, number)
    if not (place > -PLACE_MAX and place < PLACE_MAX) then
        box.bad_argument(number, "position out of bounds")
    end
    return place
end

function box.charged.table.concat(list, separator, first, last)
    check_table(list)
    separator = separator == nil and "" or box.text_of(separator, 2)
    first, last = first == nil and 1 or place_of(first, 3), last == nil and #list or place_of(last, 4)
    local size = 0
    for index = first, last do
        local value = rawget(list, index)
        if type(value) == "string" then
            size = size + #separator + #value
        elseif type(value) == "number" then
            charge(box.NUMBER_TO_TEXT)
            size = size + #separator + NUMBER_BYTES_MAX
        else
            break
        end
    end
    box.reserve(3 * size, SINCE_4 and last - first < 2 and PRICE.concat_byte / 2 or PRICE.concat_byte) -- Lua joins many pieces several times
    return box.noted(concat(list, separator, first, last))
end
tables.concat = for_scripts(box.charged.table.concat, "concat")

tables.insert = for_scripts(function(list, ...)
    check_table(list)
    check_writable(list)
    if select("#", ...) == 2 then
        local place, value = ...
        place = place_of(place, 2)
        charge(place < #list and (#list - place) * MOVED or 0) -- also for elements that do not exist
        return insert(list, place, value)
    end
    return insert(list, ...)
end, "insert")

tables.remove = for_scripts(function(list, place)
    check_table(list)
    check_writable(list)
    place = place == nil and #list or place_of(place, 2)
    charge(place > 0 and place < #list and (#list - place) * MOVED or 0)
    return remove(list, place)
end, "remove")

local function is_less(one, other)
    compare(one, other)
    return one < other
end

-- What Lua's own functions call has to be written in Lua, or their loops would not be counted.
local function in_lua(callback)
    if type(callback) ~= "function" then
        box.expected("function", callback, 2)
    end
    return function(one, other)
        charge(PRICE.callback)
        return (callback(one, other))
    end
end

tables.sort = for_scripts(function(list, is_before)
    check_table(list)
    check_writable(list)
    table.sort(list, is_before == nil and is_less or in_lua(is_before))
end, "sort")

for _, name in ipairs({ "foreach", "foreachi" }) do
    tables[name] = for_scripts(function(list, callback)
        check_table(list)
        return table[name](box.shown_by(list), in_lua(callback))
    end, name)
end

tables.maxn = for_scripts(function(list)
    check_table(list)
    local most = 0
    for key in next, list do
        most = type(key) == "number" and key > most and key or most
    end
    return most
end, "maxn")

function box.charged.unpack(list, first, last)
    check_table(list)
    if first == nil and last == nil then
        return counted(unpack(list)) -- each argument takes the room of a result
    end
    first, last = first == nil and 1 or int_of(first, 2), last == nil and #list or int_of(last, 3)
    if not (first > -PLACE_MAX and first < PLACE_MAX and last > -PLACE_MAX and last < PLACE_MAX) then
        error("too many results to unpack", 0)
    end
    return counted(unpack(list, first, last))
end

box.globals.table, box.globals.unpack = box.read_only(tables, true), for_scripts(box.charged.unpack, "unpack")
