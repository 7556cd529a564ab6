-- The table `math`, and `^`. What the C library does not compute exactly, `quorate.redis.engine.portable_math` does.

local box = ...
local ask, bad_argument, charge, for_scripts, number_of = box.ask, box.bad_argument, box.charge, box.for_scripts, box.number_of
local floor, format, select, type = math.floor, string.format, select, type

local COMPUTED = PRICE.math_call
local LONG_DIVISION = PRICE.long_division
local EXACT_MAX = 2 ^ 53
local NOT_CONSTANT = "guard power" -- see `quorate.redis.engine.lua_source.without_constant_powers`

local numbers = { huge = math.huge, pi = math.pi }

-- The numbers travel as text, since the binding would lose the sign of a zero.
local function compute(name, ...)
    local x, y = ...
    charge(COMPUTED)
    if y then
        return ask("math", name, format("%.17g", x), format("%.17g", y))
    end
    return ask("math", name, format("%.17g", x))
end

local function power(x, y)
    if y % 1 == 0 and y >= 0 and y < 1000 then
        if x == 2 then
            return math.ldexp(1, y)
        elseif x % 1 == 0 and y < 53 then
            local result = 1
            for _ = 1, y do
                result = result * x
            end
            if result < EXACT_MAX and result > -EXACT_MAX then
                return result
            end
        end
    end
    return compute("power", x, y)
end

local raise = for_scripts(function(x, y)
    local base, exponent = number_of(x), number_of(y)
    if base and exponent then
        return power(base, exponent)
    end
    return (x or x) ^ (y or y) -- a metamethod, or an error that names no variable of this function
end)

box.guards["guard power"] = function(x, y)
    if x == NOT_CONSTANT then
        return y
    end
    return (raise(x, y))
end

for _, name in ipairs({ "acos", "asin", "atan", "cos", "cosh", "exp", "log", "log10", "sin", "sinh", "tan", "tanh" }) do
    numbers[name] = for_scripts(function(x)
        return compute(name, number_of(x, 1))
    end, name)
end

numbers.atan2 = for_scripts(function(y, x)
    return compute("atan2", number_of(y, 1), number_of(x, 2))
end, "atan2")

numbers.pow = for_scripts(function(x, y)
    return power(number_of(x, 1), number_of(y, 2))
end, "pow")

-- These are exact. They only have to pay for arguments that are text.
for _, name in ipairs({ "abs", "ceil", "deg", "floor", "frexp", "ldexp", "max", "min", "modf", "rad", "sqrt" }) do
    local plain, takes_two = math[name], name == "ldexp"
    local checked = for_scripts(function(...)
        charge(PRICE.math_byte * box.size_of({ ... }, select("#", ...)))
        return plain(...)
    end, name)
    numbers[name] = function(...)
        local x, y = ...
        local count = select("#", ...)
        if type(x) == "number" and (count == 1 and not takes_two or count == 2 and type(y) == "number") then
            return plain(...)
        end
        return checked(...)
    end
end

-- The C library takes a step for each bit of the quotient.
numbers.fmod = for_scripts(function(x, y)
    x, y = number_of(x, 1), number_of(y, 2)
    if not (x / y < EXACT_MAX and x / y > -EXACT_MAX) then
        charge(LONG_DIVISION)
    end
    return math.fmod(x, y)
end, "fmod")
numbers.mod = numbers.fmod

numbers.random = for_scripts(function(...)
    local count, drawn = select("#", ...), ask("random") % 2147483647 / 2147483647
    if count == 0 then
        return drawn
    elseif count > 2 then
        error("wrong number of arguments", 0)
    end
    local lower = count == 2 and math.modf(number_of((...), 1)) or 1
    local upper = math.modf(number_of(select(count, ...), count))
    if lower > upper then
        bad_argument(count, "interval is empty")
    end
    return floor(drawn * (upper - lower + 1)) + lower
end, "random")

numbers.randomseed = for_scripts(function(seed)
    seed = number_of(seed)
    if not (seed and math.abs(seed) < math.huge) then
        bad_argument(1, "finite number expected")
    end
    ask("seed", seed)
end, "randomseed")

box.globals.math = box.read_only(numbers, true)
