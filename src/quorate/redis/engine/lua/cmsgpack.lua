-- The module `cmsgpack`: MessagePack.

return function(ask, _, for_scripts)
    local byte, concat, floor, format, sub = string.byte, table.concat, math.floor, string.format, string.sub
    local NESTING_MAX = 16

    local function number(option, size, value)
        return ask("pack", option, size, true, value)
    end

    local function header(count, small, small_max, marks, sizes)
        if count <= small_max then
            return string.char(small + count)
        end
        for place, mark in ipairs(marks) do
            if count < 256 ^ sizes[place] then
                return string.char(mark) .. number("I", sizes[place], count)
            end
        end
    end

    local function pack_number(value)
        if value ~= floor(value) or value >= 2 ^ 63 or value < -2 ^ 63 then
            local short = number("f", 4, value)
            if ask("unpack", "f", 4, true, short) == value then
                return "\202" .. short
            end
            return "\203" .. number("d", 8, value)
        elseif value >= 0 then
            return header(value, 0, 127, SINCE_4 and INTEGER_MARKS or { 204, 205, 206, 207 }, SINCE_4 and SIZES or { 1, 2, 4, 8 })
        elseif value >= -32 then
            return string.char(256 + value)
        end
        for place, size in ipairs({ 1, 2, 4, 8 }) do
            if value >= -2 ^ (8 * size - 1) then
                return string.char(207 + place) .. number("i", size, value)
            end
        end
    end

    -- The length of a table whose keys are 1, 2, 3 ...; nil for any other.
    local function length_of(list)
        local count, most = 0, 0
        for key in pairs(list) do
            if type(key) ~= "number" or key <= 0 or key ~= floor(key) then
                return nil
            end
            count, most = count + 1, math.max(most, key)
        end
        return count == most and count or nil
    end

    local function pack(value, depth)
        local kind = type(value)
        if kind == "string" then
            return header(#value, 160, 31, SINCE_4 and STRING_MARKS or { 217, 218, 219 }, SINCE_4 and SIZES or { 1, 2, 4 }) .. value
        elseif kind == "number" then
            return pack_number(value)
        elseif kind == "boolean" then
            return value and "\195" or "\194"
        elseif kind ~= "table" or depth == NESTING_MAX then
            return "\192"
        end
        local count, parts = length_of(value), {}
        if count then
            for index = 1, count do
                parts[index] = pack(value[index], depth + 1)
            end
            return header(count, 144, 15, { 220, 221 }, { 2, 4 }) .. concat(parts)
        end
        count = 0
        for key, part in pairs(value) do
            count = count + 1
            parts[count] = pack(key, depth + 1) .. pack(part, depth + 1)
        end
        return header(count, 128, 15, { 222, 223 }, { 2, 4 }) .. concat(parts)
    end

    local unpack_at

    local function elements(data, at, count)
        local list = {}
        for index = 1, count do
            list[index], at = unpack_at(data, at)
        end
        return list, at
    end

    local function fields(data, at, count)
        local map, key, value = {}, nil, nil
        for _ = 1, count do
            key, at = unpack_at(data, at)
            if type(key) == "table" then
                error("a table cannot be a key here: its place would differ from replica to replica", 0)
            end
            value, at = unpack_at(data, at)
            map[key] = value
        end
        return map, at
    end

    local function take(data, at, size)
        if at + size - 1 > #data then
            error("Missing bytes in input.", 0)
        end
        return sub(data, at, at + size - 1), at + size
    end

    local function read(data, at, option, size)
        local bytes, behind = take(data, at, size)
        return ask("unpack", option, size, true, bytes), behind
    end

    unpack_at = function(data, at)
        local mark, size = byte(data, at), nil
        if not mark then
            error("Missing bytes in input.", 0)
        end
        at = at + 1
        if mark < 128 then
            return mark, at
        elseif mark >= 224 then
            return mark - 256, at
        elseif mark < 144 then
            return fields(data, at, mark - 128)
        elseif mark < 160 then
            return elements(data, at, mark - 144)
        elseif mark < 192 then
            return take(data, at, mark - 160)
        elseif mark == 192 then
            return nil, at
        elseif mark == 194 or mark == 195 then
            return mark == 195, at
        elseif mark == 202 or mark == 203 then
            return read(data, at, mark == 202 and "f" or "d", mark == 202 and 4 or 8)
        elseif mark >= 204 and mark <= 211 then
            return read(data, at, mark < 208 and "I" or "i", 2 ^ (mark % 4))
        elseif mark >= 217 and mark <= 219 then
            size, at = read(data, at, "I", 2 ^ (mark - 217))
            return take(data, at, size)
        elseif mark >= 220 then
            size, at = read(data, at, "I", mark % 2 == 0 and 2 or 4)
            return (mark < 222 and elements or fields)(data, at, size)
        end
        error("Bad data format in input.", 0)
    end

    local function unpack_some(data, limit, at)
        local values, count = {}, 0
        while at <= #data and count < limit do
            count = count + 1
            values[count], at = unpack_at(data, at)
        end
        return values, count, at
    end

    local function text_of(data, name)
        if type(data) ~= "string" and type(data) ~= "number" then
            error(format("bad argument #1 to '%s' (string expected, got %s)", name, data == nil and "no value" or type(data)), 0)
        end
        return tostring(data)
    end

    local functions = { _NAME = "cmsgpack", _VERSION = "lua-cmsgpack 0.4.0" }

    functions.pack = for_scripts(function(...)
        local parts, values = {}, { ... }
        if select("#", ...) == 0 then
            error("bad argument #0 to 'pack' (MessagePack pack needs input.)", 0)
        end
        for place = 1, select("#", ...) do
            parts[place] = pack(values[place], 0)
        end
        return concat(parts)
    end)

    functions.unpack = for_scripts(function(data)
        local values, count = unpack_some(text_of(data, "unpack"), math.huge, 1)
        return unpack(values, 1, count)
    end)

    local function limited(name, limit_of)
        return for_scripts(function(data, ...)
            local limit, offset = limit_of(...)
            data = text_of(data, name)
            if offset < 0 or limit < 0 then
                error(format("Invalid request to unpack with offset of %d and limit of %d.", offset, #data), 0)
            elseif offset > #data then
                error(format("Start offset %d greater than input length %d.", offset, #data), 0)
            end
            local values, count, at = unpack_some(data, limit, offset + 1)
            return at > #data and -1 or at - 1, unpack(values, 1, count)
        end)
    end

    functions.unpack_one = limited("unpack_one", function(offset) return 1, offset or 0 end)
    functions.unpack_limit = limited("unpack_limit", function(limit, offset) return limit or 0, offset or 0 end)

    return functions
end
