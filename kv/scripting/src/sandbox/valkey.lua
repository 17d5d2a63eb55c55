-- From level 11 on, the library `redis` also has the name and the constants that Valkey gives it.

for _, names in ipairs({ globals, of_scripts, while_loading }) do names.server = names.redis end

-- Later versions of Valkey have commands that this server lacks.
for _, library in ipairs({ redis, registrar }) do
  library.SERVER_NAME, library.VALKEY_VERSION, library.VALKEY_VERSION_NUM = "redis", "7.2.5", 0x070205
end
