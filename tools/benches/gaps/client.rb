# client.rb CLIENT WAY ADDRESS...: see client_gaps.py.
require "redis"

client, way, *addresses = ARGV
nodes = addresses.map { |address| { host: address.split(":")[0], port: address.split(":")[1].to_i } }
$stdout.sync = true
puts Redis::VERSION
store = case way
        when "address" then Redis.new(nodes[0])
        when "Sentinel" then Redis.new(url: "redis://mymaster", sentinels: nodes)
        when "Cluster" then Redis.new(cluster: nodes)
        end
(0..).each do |number|
  begin
    store.set(client + way, number)
    puts store.get(client + way) == number.to_s ? "ok" : "wrong"
  rescue StandardError => e
    puts e.inspect.lines.first
  end
  sleep 0.02
end
