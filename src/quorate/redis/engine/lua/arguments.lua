-- Converts arguments as Lua's functions in C do, and charges for it.
--
-- Each conversion takes the value, its place among the arguments, and optionally how many of those were given.

local box = ...
local charge, error, select, tonumber, type, unpack = box.charge, error, select, tonumber, type, unpack

local NUMBER_TO_TEXT = PRICE.number_to_text -- between the work for a small number and for the largest
local INTEGER_END = 2 ^ 63

local function bad_argument(place, problem)
    error("bad argument #" .. place .. " to '' (" .. problem .. ")", 0)
end

local function expected(kind, value, place, count)
    bad_argument(place, kind .. " expected, got " .. (value == nil and place > (count or 0) and "no value" or type(value)))
end

local function text_of(value, place, count)
    local kind = type(value)
    if kind == "number" then
        charge(NUMBER_TO_TEXT)
        return value .. ""
    end
    return kind == "string" and value or expected("string", value, place, count)
end

-- nil if it is none and *place* is not given.
local function number_of(value, place, count)
    local kind = type(value)
    if kind == "number" then
        return value
    elseif kind == "string" then
        charge(100 + PRICE.parsed_byte * #value)
    end
    return tonumber(value or false) or place and expected("number", value, place, count)
end

-- Drops the fraction. C leaves open what becomes of a number beyond 64 bits: here every replica does what x86 does.
local function integer_of(value, place, count)
    value = number_of(value, place, count)
    if value > -INTEGER_END and value < INTEGER_END then
        return value - value % (value < 0 and -1 or 1)
    end
    return -INTEGER_END
end

-- Where C takes an `int`, only the lower 32 bits count.
local function int_of(value, place, count)
    return (integer_of(value, place, count) % 2 ^ 32 + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
end

box.NUMBER_TO_TEXT, box.bad_argument, box.expected = NUMBER_TO_TEXT, bad_argument, expected
box.text_of, box.number_of, box.integer_of, box.int_of = text_of, number_of, integer_of, int_of

------------------------------------------------------------------------------------------------------- signatures

-- nil stays nil.
function box.optional(convert)
    return function(value, place, count)
        if value ~= nil then
            return convert(value, place, count)
        end
    end
end

-- Calls *body* with converted arguments. A signature lists a conversion for each. Further arguments are dropped, unless
-- it has one of these fields: `rest` converts them, `passes_rest` leaves them as they are, `is_strict` refuses them.
function box.converting(body, signature)
    local listed, rest, is_strict = #signature, signature.rest, signature.is_strict
    local takes_all = rest or signature.passes_rest
    return function(...)
        local values, count = { ... }, select("#", ...)
        if is_strict and count > listed then
            bad_argument(listed + 1, "found too many arguments")
        end
        for place = 1, rest and count > listed and count or listed do
            values[place] = (signature[place] or rest)(values[place], place, count)
        end
        charge(30 * count)
        return body(unpack(values, 1, (takes_all or count < listed) and count or listed))
    end
end
