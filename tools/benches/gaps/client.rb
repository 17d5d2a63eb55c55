# client.rb CLIENT WAY ADDRESS...: see programs.py.
require "redis"

client, way, *addresses = ARGV
nodes = addresses.map { |address| { host: address.split(":")[0], port: address.split(":")[1].to_i } }
$stdout.sync = true
puts Redis::VERSION
store = case way
        when "address" then Redis.new(nodes[0])
        when "Sentinel" then Redis.new(url: "redis://mymaster", sentinels: nodes, connect_timeout: 0.5, read_timeout: 3)
        when "Cluster" then Redis.new(cluster: nodes)
        end
loop do
  begin
    puts store.incr(client)
  rescue StandardError => e
    puts e.inspect.lines.first
  end
  sleep 0.02
end
