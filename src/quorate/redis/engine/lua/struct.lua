-- The module `struct`: numbers and strings as bytes, in the formats of Redis' module of this name.

return function(ask, charge, for_scripts)
    local byte, find, floor, sub = string.byte, string.find, math.floor, string.sub
    local SIZES = { b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, f = 4, d = 8 }

    local function complain(number, name, problem)
        error("bad argument #" .. number .. " to '" .. name .. "' (" .. problem .. ")", 0)
    end

    -- Call `visit(option, size, padding, is_big)` for each item of a format.
    local function walk(name, layout, visit)
        local at, total, is_big, alignment = 1, 0, false, 1
        local function read_number(default)
            local _, last, digits = find(layout, "^(%d+)", at)
            if not digits then
                return default
            end
            at = last + 1
            return tonumber(digits)
        end
        while at <= #layout do
            charge(10)
            local option = sub(layout, at, at)
            at = at + 1
            if option == "<" or option == ">" then
                is_big = option == ">"
            elseif option == "!" then
                alignment = read_number(8)
            elseif option ~= " " then
                local size = SIZES[option]
                if option == "i" or option == "I" then
                    size = read_number(4)
                    if size > 32 then
                        error("integral size " .. size .. " is larger than limit of 32", 0)
                    end
                elseif option == "c" then
                    size = read_number(1)
                elseif option == "x" then
                    size = 1
                elseif option == "s" then
                    size = 0
                elseif not size then
                    complain(1, name, "invalid format option '" .. option .. "'")
                end
                local padding = 0
                if option ~= "c" and option ~= "s" and option ~= "x" and size > 1 then
                    local step = math.min(size, alignment)
                    padding = (step - total % step) % step
                end
                total = total + padding + (visit(option, size, padding, is_big) or size)
            end
        end
        return total
    end

    local functions = {}

    functions.pack = for_scripts(function(layout, ...)
        local parts, values, place = {}, { ... }, 0
        walk("pack", layout, function(option, size, padding, is_big)
            parts[#parts + 1] = string.rep("\0", padding)
            if option == "x" then
                parts[#parts + 1] = "\0"
                return
            end
            place = place + 1
            local value = values[place]
            if option == "c" or option == "s" then
                if type(value) ~= "string" and type(value) ~= "number" then
                    complain(place + 1, "pack", "string expected, got " .. (value == nil and "no value" or type(value)))
                end
                value = tostring(value)
                if option == "s" then
                    parts[#parts + 1] = value .. "\0"
                    return #value + 1
                end
                size = size == 0 and #value or size
                if #value < size then
                    complain(place + 1, "pack", "string too short")
                end
                parts[#parts + 1] = sub(value, 1, size)
                return size
            end
            value = tonumber(value) or complain(place + 1, "pack", "number expected, got " .. (value == nil and "no value" or type(value)))
            parts[#parts + 1] = ask("pack", option, size, is_big, value)
        end)
        return table.concat(parts)
    end)

    functions.unpack = for_scripts(function(layout, data, init)
        local at, values = (init or 1), {}
        walk("unpack", layout, function(option, size, padding, is_big)
            local from = at
            at = at + padding
            if option == "c" and size == 0 then
                size = table.remove(values)
                if type(size) ~= "number" then
                    error("format 'c0' needs a previous size", 0)
                end
            end
            if option == "s" then
                local stop = find(data, "\0", at, true)
                if not stop then
                    error("unfinished string in data", 0)
                end
                values[#values + 1] = sub(data, at, stop - 1)
                at = stop + 1
                return at - from - padding
            elseif at + size - 1 > #data then
                complain(2, "unpack", "data string too short")
            elseif option == "c" then
                values[#values + 1] = sub(data, at, at + size - 1)
            elseif option ~= "x" then
                values[#values + 1] = ask("unpack", option, size, is_big, sub(data, at, at + size - 1))
            end
            at = at + size
            return size
        end)
        values[#values + 1] = at
        return unpack(values)
    end)

    functions.size = for_scripts(function(layout)
        return walk("size", layout, function(option, size)
            if option == "s" then
                complain(1, "size", "variable-size format 's'")
            elseif option == "c" and size == 0 then
                complain(1, "size", "variable-size format 'c0'")
            end
        end)
    end)

    return functions
end
