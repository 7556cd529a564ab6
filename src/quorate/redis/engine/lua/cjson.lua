-- The module `cjson`: JSON.

return function(_, charge, for_scripts, null)
    local byte, char, concat, find, floor, format, sub = string.byte, string.char, table.concat, string.find, math.floor, string.format, string.sub

    local function new()
        local convert_sparse, sparse_ratio, sparse_safe = false, 2, 10
        local encode_depth, decode_depth, precision = 1000, 1000, 14
        local encode_invalid, decode_invalid = false, true

        ------------------------------------------------------------------------------------------------- encoding

        local ESCAPES = { ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\b"] = "\\b", ["\f"] = "\\f", ["\n"] = "\\n",
            ["\r"] = "\\r", ["\t"] = "\\t", ["\127"] = "\\u007f" }
        for code = 0, 31 do
            ESCAPES[char(code)] = ESCAPES[char(code)] or format("\\u%04x", code)
        end

        local function complain(kind, reason)
            error("Cannot serialise " .. kind .. ": " .. reason, 0)
        end

        local function encode_string(text)
            charge(#text)
            return '"' .. (SINCE_4 and is_plain_json(text) and text or string.gsub(text, '[%c"\\/\127]', ESCAPES)) .. '"'
        end

        local function encode_number(number)
            if number ~= number or number == math.huge or number == -math.huge then
                if encode_invalid == "null" then
                    return "null"
                elseif not encode_invalid then
                    complain("number", "must not be NaN or Inf")
                end
            end
            return format("%." .. precision .. "g", number)
        end

        -- The length of a table that is written as an array; nil for an object.
        local function length_of(list)
            local most, count = 0, 0
            for key in pairs(list) do
                if type(key) ~= "number" or key < 1 or key ~= floor(key) then
                    return nil
                end
                most, count = math.max(most, key), count + 1
            end
            if most == 0 then
                return nil
            elseif sparse_ratio > 0 and most > count * sparse_ratio and most > sparse_safe then
                if not convert_sparse then
                    complain("table", "excessively sparse array")
                end
                return nil
            end
            return most
        end

        local function encode(value, depth)
            local kind = type(value)
            if kind == "string" then
                return encode_string(value)
            elseif kind == "number" then
                return encode_number(value)
            elseif kind == "boolean" then
                return value and "true" or "false"
            elseif kind == "nil" or value == null then
                return "null"
            elseif kind ~= "table" then
                complain(kind, "type not supported")
            end
            depth = depth + 1
            if depth > encode_depth then
                error("Cannot serialise, excessive nesting (" .. depth .. ")", 0)
            end
            local count, parts = length_of(value), {}
            if count then
                for index = 1, count do
                    parts[index] = encode(value[index], depth)
                end
                return "[" .. concat(parts, ",") .. "]"
            end
            for key, part in pairs(value) do
                if type(key) == "number" then
                    key = '"' .. encode_number(key) .. '"'
                elseif type(key) == "string" then
                    key = encode_string(key)
                else
                    complain(type(key), "table key must be a number or string")
                end
                parts[#parts + 1] = key .. ":" .. encode(part, depth)
            end
            return "{" .. concat(parts, ",") .. "}"
        end

        ------------------------------------------------------------------------------------------------- decoding

        local NAMES = { ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN", ["]"] = "T_ARR_END",
            [","] = "T_COMMA", [":"] = "T_COLON" }
        local WORDS = { { "true", true, "T_BOOLEAN" }, { "false", false, "T_BOOLEAN" }, { "null", null, "T_NULL" } }
        local UNESCAPED = { ['"'] = '"', ["\\"] = "\\", ["/"] = "/", b = "\b", f = "\f", n = "\n", r = "\r", t = "\t" }

        local function utf8(code)
            if code < 128 then
                return char(code)
            elseif code < 2048 then
                return char(192 + floor(code / 64), 128 + code % 64)
            elseif code < 65536 then
                return char(224 + floor(code / 4096), 128 + floor(code / 64) % 64, 128 + code % 64)
            end
            return char(240 + floor(code / 262144), 128 + floor(code / 4096) % 64, 128 + floor(code / 64) % 64, 128 + code % 64)
        end

        local function four_digits(text, at)
            local digits = sub(text, at, at + 3)
            return #digits == 4 and not find(digits, "%X") and tonumber(digits, 16) or nil
        end

        -- The next token: its name, its value, and the places where it begins and ends.
        local function next_token(text, at)
            local _, blank = find(text, "^[ \t\r\n]*", at)
            at = blank + 1
            local mark = sub(text, at, at)
            if mark == "" then
                return "T_END", nil, at, at
            elseif NAMES[mark] then
                return NAMES[mark], nil, at, at + 1
            elseif mark == '"' then
                local parts, place = {}, at + 1
                while true do
                    local _, last = find(text, '^[^"\\%z]*', place)
                    parts[#parts + 1] = sub(text, place, last)
                    place = last + 1
                    local stop = sub(text, place, place)
                    if stop == '"' then
                        return "T_STRING", concat(parts), at, place + 1
                    elseif stop ~= "\\" then
                        return "unexpected end of string", nil, place, place
                    end
                    local letter = sub(text, place + 1, place + 1)
                    if letter == "u" then
                        local code = four_digits(text, place + 2)
                        local behind = place + 6
                        if code and code >= 0xD800 and code < 0xE000 then
                            local low = sub(text, behind, behind + 1) == "\\u" and four_digits(text, behind + 2)
                            local is_pair = code < 0xDC00 and low and low >= 0xDC00 and low < 0xE000
                            code = is_pair and (code - 0xD800) * 1024 + low - 0xDC00 + 65536 or nil
                            behind = behind + 6
                        end
                        if not code then
                            return "invalid unicode escape code", nil, place, place
                        end
                        parts[#parts + 1], place = utf8(code), behind
                    elseif UNESCAPED[letter] then
                        parts[#parts + 1], place = UNESCAPED[letter], place + 2
                    else
                        return "invalid escape code", nil, place, place
                    end
                end
            end
            for _, word in ipairs(WORDS) do
                if sub(text, at, at + #word[1] - 1) == word[1] then
                    return word[3], word[2], at, at + #word[1]
                end
            end
            local _, last = find(text, "^[-+]?0[xX]%x+", at)
            if not last then
                _, last = find(text, "^[-+]?%d*%.?%d*", at)
                local _, exponent = find(text, "^[eE][-+]?%d+", last + 1)
                last = exponent or last
            end
            local number = tonumber(sub(text, at, last))
            if not number and decode_invalid then
                local _, behind, sign, name = find(text, "^([-+]?)([%a]+)", at)
                name = name and string.lower(name)
                if name == "nan" or name == "inf" or name == "infinity" then
                    number = name == "nan" and 0 / 0 or (sign == "-" and -math.huge or math.huge)
                    last = behind
                end
            end
            if number then
                return "T_NUMBER", number, at, last + 1
            end
            return "invalid token", nil, at, at
        end

        local function expected(what, found, at)
            error("Expected " .. what .. " but found " .. found .. " at character " .. at, 0)
        end

        local function decode(text, at, depth)
            local name, value, from, behind = next_token(text, at)
            if name == "T_STRING" or name == "T_NUMBER" or name == "T_BOOLEAN" or name == "T_NULL" then
                return value, behind
            elseif name ~= "T_OBJ_BEGIN" and name ~= "T_ARR_BEGIN" then
                expected("value", name, from)
            end
            depth = depth + 1
            if depth > decode_depth then
                error("Found too many nested data structures (" .. depth .. ") at character " .. from, 0)
            end
            local is_array, result, count, key = name == "T_ARR_BEGIN", {}, 0, nil
            local ending, title = is_array and "T_ARR_END" or "T_OBJ_END", is_array and "array" or "object"
            name, _, _, at = next_token(text, behind)
            if name == ending then
                return result, at
            end
            while true do
                if not is_array then
                    name, key, from, behind = next_token(text, behind)
                    if name ~= "T_STRING" then
                        expected("object key string", name, from)
                    end
                    name, _, from, behind = next_token(text, behind)
                    if name ~= "T_COLON" then
                        expected("colon", name, from)
                    end
                end
                count = count + 1
                result[is_array and count or key], behind = decode(text, behind, depth)
                name, _, from, behind = next_token(text, behind)
                if name == ending then
                    return result, behind
                elseif name ~= "T_COMMA" then
                    expected("comma or " .. title .. " end", name, from)
                end
            end
        end

        ------------------------------------------------------------------------------------------------ the module

        local function check_count(name, ...)
            if select("#", ...) ~= 1 then
                error("bad argument #1 to '" .. name .. "' (expected 1 argument)", 0)
            end
            return ...
        end

        local module = { _NAME = "cjson", _VERSION = "2.1.0", null = null, new = new }

        module.encode = for_scripts(function(...) return encode(check_count("encode", ...), 0) end)
        module.decode = for_scripts(function(...)
            local text = check_count("decode", ...)
            if type(text) ~= "string" and type(text) ~= "number" then
                error("bad argument #1 to 'decode' (string expected, got " .. type(text) .. ")", 0)
            end
            text = tostring(text)
            charge(#text)
            local value, behind = decode(text, 1, 0)
            local name, _, from = next_token(text, behind)
            if name ~= "T_END" then
                expected("the end", name, from)
            end
            return value
        end)

        function module.encode_sparse_array(convert, ratio, safe)
            if convert ~= nil then convert_sparse = convert end
            sparse_ratio, sparse_safe = ratio or sparse_ratio, safe or sparse_safe
            return convert_sparse, sparse_ratio, sparse_safe
        end
        function module.encode_max_depth(depth) encode_depth = depth or encode_depth return encode_depth end
        function module.decode_max_depth(depth) decode_depth = depth or decode_depth return decode_depth end
        function module.encode_number_precision(digits) precision = digits or precision return precision end
        function module.encode_keep_buffer(keep) return keep ~= false end
        function module.encode_invalid_numbers(how) if how ~= nil then encode_invalid = how end return encode_invalid end
        function module.decode_invalid_numbers(how) if how ~= nil then decode_invalid = how end return decode_invalid end
        return module
    end

    return new()
end
