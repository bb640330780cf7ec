# Sidekiq with two workers: one follows the leader by Sentinel, the other is at a node that stays.
# The leader dies while they work. Some jobs run at once, some after a delay, and some raise an
# error at first. Then all nodes are restarted in order while jobs come, with the worker that
# follows the leader.
#
# A worker fetches with BRPOP, which removes a job from its queue. If a node dies with the reply to
# BRPOP, the job is lost to Sidekiq, as on any server (its commercial edition fetches in another
# way). So the worker at the dying leader may lose one job for each of its threads, and the sender
# sends these again. A node that is stopped properly answers every job that it has removed, so none
# is lost then.

require "json"
require "rbconfig"
require_relative "common"

JOBS = 150
DELAYED = 10
RETRIED = 10
THREADS = 3

ENV["MAYFLY_REACH"] = JSON.generate(at_leader)
require_relative "sidekiq_jobs"
require "sidekiq/api"

# A worker that ends with this program.
class Worker
  def initialize(reach)
    command = [
      "setpriv", "--pdeathsig", "KILL", "--", RbConfig.ruby, "-S", "sidekiq",
      "-q", "default", "-c", THREADS.to_s, "-t", "5", "-r", "#{FOLDER}/sidekiq_jobs.rb"
    ]
    @id = spawn({ "MAYFLY_REACH" => JSON.generate(reach) }, *command, out: :err)
  end

  def running?
    Process.waitpid(@id, Process::WNOHANG).nil?
  end

  # Ends the worker like a service manager.
  def stop
    Process.kill("TERM", @id)
    Process.waitpid(@id)
    expect($?.success?, true)
  end
end

def runs
  Sidekiq.redis { |connection| connection.hgetall("runs") }
end

def idle?
  [Sidekiq::Queue.new, Sidekiq::ScheduledSet.new, Sidekiq::RetrySet.new].sum(&:size).zero?
end

def send_jobs
  JOBS.times { |number| Count.perform_async(number) }
  DELAYED.times { |number| Count.perform_in(1.5, JOBS + number) }
  RETRIED.times { |number| FailAtFirst.perform_async(JOBS + DELAYED + number) }
end

# Waits for the jobs that the workers still have, and sends the missing ones again.
def settle
  all = JOBS + DELAYED + RETRIED
  # Sidekiq delays retries by up to ten seconds more than it is told. Some run by themselves; the
  # others are moved to the queue, as its web page for operators does.
  wait_until("some retries") { runs.count { |number, _| number.to_i >= JOBS + DELAYED } > 1 }
  wait_until("an empty queue") { Sidekiq::RetrySet.new.retry_all || idle? }
  seen = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  wait_until("the last jobs") do
    runs.size == all || (idle? && Process.clock_gettime(Process::CLOCK_MONOTONIC) - seen > 3)
  end
  lost = (0...all).to_a - runs.keys.map(&:to_i)
  raise "lost: #{lost}" if lost.size > THREADS
  lost.each do |number|
    say "#{number} was lost and is sent again"
    (number < JOBS + DELAYED ? Count : FailAtFirst).perform_async(number)
  end
  wait_until("all jobs") { runs.size == all }
end

# Sends jobs until all nodes have been restarted, at a rate at which the worker mostly waits.
def roll
  say "restart each node"
  first = JOBS + DELAYED + RETRIED
  number = first
  until Sidekiq.redis { |connection| connection.get("rolled") }
    Count.perform_async(number)
    number += 1
    sleep 0.01
  end
  begin
    wait_until("all jobs", 10) { runs.size == number }
  rescue RuntimeError => error
    raise "#{error.message}: #{(0...number).to_a - runs.keys.map(&:to_i)} are lost"
  end
  say "#{number - first} jobs while each node was restarted"
end

def check_runs
  failures = Sidekiq.redis { |connection| connection.hvals("failures") }.map(&:to_i)
  expect(failures.size, RETRIED)
  twice = runs.count { |_, count| count.to_i > 1 }
  say "#{runs.size} jobs, #{twice} of them more than once, #{failures.sum} failures"
  # redis-rb repeats a command whose reply was lost with its node.
  raise "#{twice} jobs ran more than once" if twice > THREADS
  expect(failures.all? { |count| (2..3).cover?(count) }, true)
end

def main
  Sidekiq.redis(&:flushall)
  workers = [Worker.new(at_leader), Worker.new(at(2))]
  wait_until("both workers") { Sidekiq::ProcessSet.new.size == 2 }
  send_jobs
  wait_until("a third of the jobs") { runs.size > JOBS / 3 }
  say "kill the leader"
  settle
  check_runs
  expect(workers.all?(&:running?), true)
  workers.pop.stop
  roll
  expect(workers.all?(&:running?), true)
  expect(Sidekiq::DeadSet.new.size, 0)
  workers.each(&:stop)
  # Workers write their statistics when they end. A job does not fail if redis-rb has repeated its
  # first HINCRBY, which can happen once in each thread at the dying leader.
  stats = Sidekiq::Stats.new
  expect([stats.failed >= RETRIED - THREADS, stats.processes_size], [true, 0])
  say "all passed"
end

main
