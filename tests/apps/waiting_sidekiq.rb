# Sidekiq for waiting.py, as its worker loads it. Each of its threads waits with BRPOP. It keeps no
# list of jobs in progress.

require "sidekiq"

Sidekiq.logger.level = Logger::FATAL
Sidekiq.configure_server { |config| config.redis = { url: ENV.fetch("MAYFLY_WORK_AT") } }

class Report
  include Sidekiq::Worker

  def perform(number)
    $stdout.syswrite("done #{number}\n")
  end
end

Thread.new do
  Thread.current.abort_on_exception = true
  pool = ConnectionPool.new { Redis.new(url: ENV.fetch("MAYFLY_PUSH_AT"), timeout: 60) }
  client = Sidekiq::Client.new(pool)
  $stdin.each_line do |line|
    next $stdout.syswrite("kept -1\n") if line == "look\n"
    client.push("class" => Report, "args" => [Integer(line)])
    $stdout.syswrite("acknowledged #{line}")
  end
end
