-- What differs from level 10 on. This file comes last, and only then: the instructions of the others
-- count in the steps of level 9.

setmetatable(globals, {
  __index = function(_, name)
    return (name == "KEYS" or name == "ARGV") and rawget(of_scripts, name) or strict.__index(_, name)
  end,
})

for _, library in ipairs({ redis, registrar }) do
  library.REDIS_VERSION, library.REDIS_VERSION_NUM = "7.4.7", 0x070407
end

-- Time stands still during a script.
globals.os = freeze({ clock = function() return 0 end }, EMPTY)
of_scripts.os = globals.os

-- Else the first run of a Lua state would pay for their places.
of_scripts.KEYS, of_scripts.ARGV = false, false

-- Scripts spend most of their time here, so these save the call that `wrap` adds.
for request, name in ipairs({ "call", "pcall" }) do
  redis[name] = function(...)
    local count = select("#", ...)
    if count > FEW then return results(host(request, count, { ... })) end
    return results(host(request, count, ...))
  end
end

local unmetered = run

function run(...)
  -- mlua keeps room for an error from one call of Rust to the next. If it has none, it makes it on
  -- the stack, which must not grow sooner in a new Lua state than in an old one.
  pay(0)
  return unmetered(...)
end
