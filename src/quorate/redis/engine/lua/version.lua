-- From state format 6 on, scripts see Redis 7.4. The earlier formats are frozen, with their version in redis.lua.

local box = ...

for _, view in ipairs({ box.redis_of_scripts, box.redis_of_functions }) do
    local redis = box.shown_by(view)
    redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.4.7", 0x00070407
end
