-- RESP as values of Lua, and back.

local box = ...
local charge, reserve, shown_by = box.charge, box.reserve, box.shown_by
local made = box.guards["guard made"]
local concat, find, format, gsub, sub = table.concat, string.find, string.format, string.gsub, string.sub
local next, rawget, tonumber, type = next, rawget, tonumber, type

--------------------------------------------------------------------------------------------- replies to commands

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
        if size > PRICE.uncounted_result then
            made(value)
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
        return { double = tonumber(line) or (line == "inf" and math.huge or -math.huge) }, after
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

box.read_reply = read_reply

----------------------------------------------------------------------------------------------- the script's reply

local DEPTH_MAX = 1000
local parts, count, size -- of a reply that is a table

local function write_line(mark, text)
    reserve(4 * #text, 10)
    return mark .. gsub(text, "[\r\n]", " ") .. "\r\n"
end

local function write_text(text)
    reserve(2 * #text, PRICE.copied_byte)
    return "$" .. #text .. "\r\n" .. text .. "\r\n"
end

-- nil: it is a table with elements.
local function write_single(value, depth)
    local kind, is_new = type(value), box.client_protocol == 3
    if kind == "string" then
        return write_text(value)
    elseif kind == "number" then
        return value >= -2 ^ 63 and value < 2 ^ 63 and format(":%d\r\n", value) or ":-9223372036854775808\r\n"
    elseif kind == "boolean" and is_new and box.script_protocol == 3 then
        return value and "#t\r\n" or "#f\r\n"
    elseif kind ~= "table" then
        return value == true and ":1\r\n" or is_new and "_\r\n" or "$-1\r\n"
    elseif depth > DEPTH_MAX then
        return "-ERR reached lua stack limit\r\n"
    elseif type(rawget(value, "err")) == "string" then
        return write_line("-", value.err)
    elseif type(rawget(value, "ok")) == "string" then
        return value.ok == "OK" and "+OK\r\n" or write_line("+", value.ok)
    elseif type(rawget(value, "double")) == "number" then
        local text = format("%.17g", value.double)
        return is_new and "," .. text .. "\r\n" or write_text(text)
    elseif type(rawget(value, "big_number")) == "string" then
        return is_new and write_line("(", value.big_number) or write_text(value.big_number)
    end
    local text = rawget(value, "verbatim_string")
    if type(text) == "table" and type(rawget(text, "string")) == "string" and type(rawget(text, "format")) == "string" then
        local written = write_text(text.string)
        if is_new then
            local kind_of_text = sub(gsub(sub(text.format, 1, 3), "%z.*", "") .. "   ", 1, 3)
            return "=" .. #text.string + 4 .. "\r\n" .. kind_of_text .. ":" .. text.string .. "\r\n"
        end
        return written
    end
end

local function add(value, depth)
    local single = write_single(value, depth)
    count = count + 1
    parts[count] = single or ""
    if single then
        size = size + #single
        reserve(size, 0) -- equal parts take memory only once in Lua, but not in the reply
        return
    end
    local head, mark, length = count, "*", 0
    local map, set = rawget(value, "map"), rawget(value, "set")
    if type(map) == "table" or type(set) == "table" then
        local is_map, is_new = type(map) == "table", box.client_protocol == 3
        mark = is_new and (is_map and "%" or "~") or "*"
        for key, part in next, shown_by(is_map and map or set) do
            add(key, depth + 1)
            if is_map then
                add(part, depth + 1)
            end
            length = length + (is_map and not is_new and 2 or 1)
        end
    else
        while rawget(value, length + 1) ~= nil do
            length = length + 1
            add(rawget(value, length), depth + 1)
        end
    end
    parts[head] = mark .. length .. "\r\n"
end

-- The reply, or a list of its parts. Lua would leave much garbage if it joined many.
function box.write_reply(value)
    local single = write_single(value, 0)
    if single then
        return single
    end
    parts, count, size = {}, 0, 0
    add(value, 0)
    charge(200 * count)
    return size < 4096 and concat(parts) or parts
end

box.write_line = write_line
