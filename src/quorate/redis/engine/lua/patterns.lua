-- Lua's patterns, matched by Lua code: string.find, match, gmatch and gsub. The results are those of the functions in C, but
-- each step of a long search counts, so it can be ended.

local byte, char, concat, sub, type, tostring, unpack = string.byte, string.char, table.concat, string.sub, type, tostring, unpack

local CAPTURES_MAX = 32
local ESCAPE = byte("%")

local function set_of(test)
    local set = {}
    for code = 0, 255 do
        set[code] = test(code)
    end
    return set
end

local function between(first, last)
    return function(code)
        return code >= first and code <= last
    end
end

local is_lower, is_upper, is_digit = between(97, 122), between(65, 90), between(48, 57)
local function is_letter(code) return is_lower(code) or is_upper(code) end
local function is_alphanumeric(code) return is_letter(code) or is_digit(code) end

local CLASSES = {}
for name, test in pairs({
    a = is_letter,
    c = function(code) return code < 32 or code == 127 end,
    d = is_digit,
    l = is_lower,
    p = function(code) return code > 32 and code < 127 and not is_alphanumeric(code) end,
    s = function(code) return code == 32 or (code >= 9 and code <= 13) end,
    u = is_upper,
    w = is_alphanumeric,
    x = function(code) return is_digit(code) or (code >= 65 and code <= 70) or (code >= 97 and code <= 102) end,
    z = function(code) return code == 0 end,
}) do
    CLASSES[byte(name)] = set_of(test)
    CLASSES[byte(name) - 32] = set_of(function(code) return not test(code) end)
end

return function(charge, for_scripts)
    -- The set of a class or of one escaped character.
    local function escaped(code)
        return CLASSES[code] or { [code] = true }
    end

    -- The set in brackets that begins at a place, and the place behind it.
    local function read_set(pattern, at)
        local is_complement, codes, is_first = false, {}, true
        at = at + 1
        if sub(pattern, at, at) == "^" then
            is_complement, at = true, at + 1
        end
        while true do
            local code = byte(pattern, at)
            if not code then
                error("malformed pattern (missing ']')", 0)
            elseif code == 93 and not is_first then
                break
            elseif code == ESCAPE then
                local class = byte(pattern, at + 1)
                if not class then
                    error("malformed pattern (missing ']')", 0)
                end
                for member, is_in in pairs(escaped(class)) do
                    codes[member] = is_in or codes[member]
                end
                at = at + 2
            elseif sub(pattern, at + 1, at + 1) == "-" and at + 2 <= #pattern and sub(pattern, at + 2, at + 2) ~= "]" then
                for member = code, byte(pattern, at + 2) do
                    codes[member] = true
                end
                at = at + 3
            else
                codes[code] = true
                at = at + 1
            end
            is_first = false
        end
        if is_complement then
            return set_of(function(code) return not codes[code] end), at + 1
        end
        return codes, at + 1
    end

    local cache = {}

    -- The items of a pattern, in order. An item has a kind, and for one character the set that it may be in.
    local function read_pattern(pattern)
        if cache[pattern] then
            return cache[pattern]
        end
        charge(#pattern)
        local items, at, opened, level = SINCE_4 and { first = {}, last = {} } or {}, 1, {}, 0
        local function read_item()
            local code, item = byte(pattern, at), nil
            if code == 40 then -- (
                level = level + 1
                if level > CAPTURES_MAX then
                    error("too many captures", 0)
                end
                if sub(pattern, at + 1, at + 1) == ")" then
                    item, at = { kind = "position", capture = level }, at + 2
                else
                    opened[#opened + 1] = level
                    item, at = { kind = "open", capture = level }, at + 1
                end
            elseif code == 41 then -- )
                if #opened == 0 then
                    error("invalid pattern capture", 0)
                end
                item, at = { kind = "close", capture = table.remove(opened) }, at + 1
            elseif code == 36 and at == #pattern then -- $
                item, at = { kind = "end" }, at + 1
            else
                local next_code = code == ESCAPE and byte(pattern, at + 1)
                if next_code == 98 then -- %b
                    if at + 3 > #pattern then
                        error("unbalanced pattern", 0)
                    end
                    item, at = { kind = "balance", from = byte(pattern, at + 2), to = byte(pattern, at + 3) }, at + 4
                elseif next_code == 102 then -- %f
                    if sub(pattern, at + 2, at + 2) ~= "[" then
                        error("missing '[' after '%f' in pattern", 0)
                    end
                    item = { kind = "frontier" }
                    item.set, at = read_set(pattern, at + 2)
                elseif next_code and next_code >= 48 and next_code <= 57 then -- %1
                    item, at = { kind = "again", capture = next_code - 48 }, at + 2
                else
                    item = { kind = "one" }
                    if code == ESCAPE then
                        if not next_code then
                            error("malformed pattern (ends with '%')", 0)
                        end
                        item.set, at = escaped(next_code), at + 2
                    elseif code == 91 then -- [
                        item.set, at = read_set(pattern, at)
                    else
                        item.set, at = code ~= 46 and { [code] = true } or nil, at + 1
                    end
                    local repeats = sub(pattern, at, at)
                    if repeats == "*" or repeats == "+" or repeats == "-" or repeats == "?" then
                        item.repeats, at = repeats, at + 1
                    end
                end
            end
            return item
        end
        while at <= #pattern do
            local is_well, item = pcall(read_item)
            if not is_well then -- what is wrong with a pattern shows when a match gets there
                items[#items + 1] = { kind = "error", problem = item }
                break
            end
            items[#items + 1] = item
        end
        items.captures = level
        cache[pattern] = items
        return items
    end

    -- Match items from number `index` on with a text from `at` on. Returns the place behind the match, or nil.
    -- `first` and `last` get the ends of the captures; those of a position have last = false.
    local function match(items, index, text, at, first, last)
        local size = #text
        while true do
            local item = items[index]
            if not item then
                return at
            end
            local kind, set = item.kind, item.set
            if kind == "one" then
                local repeats = item.repeats
                if not repeats then
                    if at > size or (set and not set[byte(text, at)]) then
                        return nil
                    end
                    at = at + 1
                elseif repeats == "?" then
                    if at <= size and (not set or set[byte(text, at)]) then
                        local behind = match(items, index + 1, text, at + 1, first, last)
                        if behind then
                            return behind
                        end
                    end
                elseif repeats == "-" then
                    while true do
                        local behind = match(items, index + 1, text, at, first, last)
                        if behind then
                            return behind
                        elseif at > size or (set and not set[byte(text, at)]) then
                            return nil
                        end
                        at = at + 1
                    end
                else
                    local furthest = SINCE_4 and not set and size + 1 or at
                    while furthest <= size and (not set or set[byte(text, furthest)]) do
                        furthest = furthest + 1
                    end
                    for place = furthest, repeats == "+" and at + 1 or at, -1 do
                        local behind = match(items, index + 1, text, place, first, last)
                        if behind then
                            return behind
                        end
                    end
                    return nil
                end
            elseif kind == "open" or kind == "close" or kind == "position" then
                local capture = item.capture
                local old_first, old_last = first[capture], last[capture]
                if kind == "close" then
                    last[capture] = at - 1
                else
                    first[capture], last[capture] = at, kind == "open" and nil
                end
                local behind = match(items, index + 1, text, at, first, last)
                if not behind then
                    first[capture], last[capture] = old_first, old_last
                end
                return behind
            elseif kind == "end" then
                return at > size and at or nil
            elseif kind == "frontier" then
                local before, here = at > 1 and byte(text, at - 1) or 0, at <= size and byte(text, at) or 0
                if set[before] or not set[here] then
                    return nil
                end
            elseif kind == "balance" then
                if byte(text, at) ~= item.from then
                    return nil
                end
                local depth, place = 1, at + 1
                while depth > 0 do
                    local code = byte(text, place)
                    if not code then
                        return nil
                    elseif code == item.to then
                        depth = depth - 1
                    elseif code == item.from then
                        depth = depth + 1
                    end
                    place = place + 1
                end
                at = place
            elseif kind == "error" then
                error(item.problem, 0)
            else -- again
                local capture = item.capture
                if capture == 0 or not first[capture] or last[capture] == nil then
                    error("invalid capture index", 0)
                elseif last[capture] == false then
                    return nil
                end
                local known = sub(text, first[capture], last[capture])
                charge(#known / 16)
                if sub(text, at, at + #known - 1) ~= known then
                    return nil
                end
                at = at + #known
            end
            index = index + 1
        end
    end

    local function capture_of(text, number, first, last)
        if last[number] == false then
            return first[number]
        elseif not last[number] then
            error("unfinished capture", 0)
        end
        return sub(text, first[number], last[number])
    end

    -- The captures of a match; the whole of it if there are none.
    local function captures(items, text, from, behind, first, last)
        if items.captures == 0 then
            return { sub(text, from, behind - 1) }, 1
        end
        local found = {}
        for number = 1, items.captures do
            found[number] = capture_of(text, number, first, last)
        end
        return found, items.captures
    end

    local function search(text, pattern, init, wants_places)
        init = init or 1
        if init < 0 then
            init = #text + init + 1
        end
        init = math.min(math.max(init, 1), #text + 1)
        local is_anchored = sub(pattern, 1, 1) == "^"
        local items = read_pattern(is_anchored and sub(pattern, 2) or pattern)
        for from = init, is_anchored and init or #text + 1 do
            local first, last = SINCE_4 and items.first or {}, SINCE_4 and items.last or {}
            local behind = match(items, 1, text, from, first, last)
            if behind then
                if wants_places and items.captures == 0 then
                    return from, behind - 1
                end
                local found, count = captures(items, text, from, behind, first, last)
                if wants_places then
                    return from, behind - 1, unpack(found, 1, count)
                end
                return unpack(found, 1, count)
            end
        end
        return nil
    end

    local function replacement(replace, items, text, from, behind, first, last)
        local whole = sub(text, from, behind - 1)
        local kind, value = type(replace), nil
        if kind == "string" then
            -- Only the captures that it names are looked at, so others may be unfinished.
            return (string.gsub(replace, "%%(.?)", function(mark)
                local number = tonumber(mark)
                if number == 0 or (number == 1 and items.captures == 0) then
                    return whole
                elseif number and number > items.captures then
                    error("invalid capture index", 0)
                end
                return number and tostring(capture_of(text, number, first, last)) or mark
            end))
        end
        local found, count = captures(items, text, from, behind, first, last)
        if kind == "table" then
            value = replace[found[1]]
        else
            value = replace(unpack(found, 1, count))
        end
        if not value then
            return whole
        elseif type(value) ~= "string" and type(value) ~= "number" then
            error("invalid replacement value (a " .. type(value) .. ")", 0)
        end
        return tostring(value)
    end

    local functions = {}

    functions.find = function(text, pattern, init) return search(text, pattern, tonumber(init), true) end
    functions.match = function(text, pattern, init) return search(text, pattern, tonumber(init), false) end

    function functions.gmatch(text, pattern)
        local items, from = nil, 1
        return for_scripts(function()
            items = items or read_pattern(pattern)
            while from <= #text + 1 do
                local first, last = SINCE_4 and items.first or {}, SINCE_4 and items.last or {}
                local behind = match(items, 1, text, from, first, last)
                if behind then
                    local found, count = captures(items, text, from, behind, first, last)
                    from = behind == from and from + 1 or behind
                    return unpack(found, 1, count)
                end
                from = from + 1
            end
            return nil
        end)
    end

    functions.gsub = function(text, pattern, replace, most)
        local kind = type(replace)
        if kind == "number" then
            replace = tostring(replace)
        elseif kind ~= "string" and kind ~= "table" and kind ~= "function" then
            error("bad argument #3 to 'gsub' (string/function/table expected)", 0)
        end
        local is_anchored = sub(pattern, 1, 1) == "^"
        local items = read_pattern(is_anchored and sub(pattern, 2) or pattern)
        local parts, count, from = {}, 0, 1
        most = tonumber(most) or #text + 1
        while count < most do
            local first, last = SINCE_4 and items.first or {}, SINCE_4 and items.last or {}
            local behind = match(items, 1, text, from, first, last)
            if behind then
                count = count + 1
                parts[#parts + 1] = replacement(replace, items, text, from, behind, first, last)
            end
            if behind and behind > from then
                from = behind
            elseif from <= #text then
                parts[#parts + 1] = sub(text, from, from)
                from = from + 1
            else
                break
            end
            if is_anchored then
                break
            end
        end
        parts[#parts + 1] = sub(text, from)
        return concat(parts), count
    end

    return functions
end
