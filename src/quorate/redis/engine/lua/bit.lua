-- The module `bit`: operations on integers of 32 bits.

return function(ask, _, for_scripts)
    local functions = {}
    for _, name in ipairs({
        "tobit", "bnot", "bswap", "band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "tohex",
    }) do
        functions[name] = for_scripts(function(...)
            local numbers = { ... }
            for place = 1, math.max(select("#", ...), 1) do
                local number = tonumber(numbers[place])
                if not number then
                    local kind = select("#", ...) == 0 and "no value" or type(numbers[place])
                    error("bad argument #" .. place .. " to '" .. name .. "' (number expected, got " .. kind .. ")", 0)
                end
                numbers[place] = number
            end
            return ask("bit", name, unpack(numbers))
        end)
    end
    return functions
end
