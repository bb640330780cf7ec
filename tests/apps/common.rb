# Functions that the scenarios in Ruby share. Usage of each: SCENARIO.rb PORT.. SENTINEL_PORT..,
# three of each, the leader's first

FOLDER = __dir__
PORTS, SENTINEL_PORTS = ARGV.map { |port| Integer(port) }.each_slice(3).to_a

def say(text)
  puts text
  $stdout.flush
end

def expect(actual, expected)
  raise "expected #{expected.inspect}, got #{actual.inspect}" unless actual == expected
end

# Repeats the block until its result is true, and returns that.
def wait_until(what, seconds = 90)
  deadline = Process.clock_gettime(Process::CLOCK_MONOTONIC) + seconds
  until (found = yield)
    late = Process.clock_gettime(Process::CLOCK_MONOTONIC) > deadline
    raise "#{what}: not within #{seconds} seconds" if late
    sleep 0.02
  end
  found
end

# A client of redis-rb for one node. It goes on after a restart of the node.
def at(position)
  { url: "redis://127.0.0.1:#{PORTS[position]}", **patience }
end

# A client of redis-rb that follows the leader.
def at_leader
  sentinels = SENTINEL_PORTS.map { |port| { host: "127.0.0.1", port: port } }
  { url: "redis://mymaster", sentinels: sentinels, role: :master, **patience }
end

def patience
  { reconnect_attempts: 12, reconnect_delay: 0.05, reconnect_delay_max: 0.5 }
end
