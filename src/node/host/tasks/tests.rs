//! Runs the same tasks on both runtimes.

use std::cell::RefCell;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpListener;
use std::rc::Rc;
use std::time::Instant;

use super::client::{AsyncClient, Transport};
use super::*;
use crate::client::{ClientError, Reply};

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(10);

fn on_both_runtimes(test: impl AsyncFnOnce() + Copy + Send + 'static) {
    let uring = crate::net::ring::probe().is_ok().then_some(Interface::Uring);
    for interface in uring.into_iter().chain([Interface::Epoll]) {
        let (sender, is_tokio) = flume::bounded(1);
        let task = async move || {
            test().await;
            sender.send(tokio::runtime::Handle::try_current().is_ok()).unwrap();
        };
        Executor(Mutex::default()).submit(interface, Queue::Control, task).unwrap();
        assert_eq!(is_tokio.recv_timeout(LONG), Ok(interface == Interface::Epoll));
    }
}

#[test]
fn an_earlier_timer_overtakes_a_later_one_and_a_dropped_task_ends() {
    on_both_runtimes(async || {
        let (sender, dropped) = oneshot::channel::<()>();
        let slow = Task::start(Queue::Control, async move {
            sleep(2 * LONG).await;
            sender.send(())
        });
        let (fast, began) = (Task::start(Queue::Control, async {}), Instant::now());
        sleep(SHORT).await;
        assert_eq!(timeout(SHORT, sleep(LONG)).await, None);
        assert!(began.elapsed() >= 2 * SHORT && fast.is_finished() && !slow.is_finished());
        drop(slow);
        assert!(dropped.await.is_err());
    });
}

#[test]
fn a_busy_bulk_task_lets_control_tasks_go_first() {
    on_both_runtimes(async || {
        let order = Rc::new(RefCell::new(String::new()));
        let tasks =
            [(Queue::Bulk, 'b', 100), (Queue::Control, 'c', 3)].map(|(queue, mark, turns)| {
                let order = Rc::clone(&order);
                Task::start(queue, async move {
                    for _ in 0..turns {
                        let began = Instant::now();
                        while began.elapsed() < SHORT / 10 {}
                        order.borrow_mut().push(mark);
                        yield_now().await;
                    }
                })
            });
        for task in tasks {
            task.join().await;
        }
        assert!(order.borrow().ends_with("bbb"), "{order:?}");
    });
}

#[test]
fn no_wake_up_from_another_thread_is_lost() {
    on_both_runtimes(async || {
        let ((ask, questions), (answer, answers)) = (flume::bounded(1), flume::bounded(1));
        sys::spawn("echo", move || questions.iter().try_for_each(|it| answer.send(it))).unwrap();
        for number in 0..1000 {
            ask.send(number).unwrap();
            sleep(Duration::from_micros(number % 50)).await;
            assert_eq!(answers.recv_async().await, Ok(number));
        }
    });
}

#[test]
fn a_client_exchanges_large_messages_times_out_and_notices_a_close() {
    on_both_runtimes(async || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let found = AsyncClient::look_up(&format!("localhost:{}", address.port())).await;
        assert!(found.unwrap().unwrap().contains(&address));
        let mut client = AsyncClient::open(address, LONG, None, "").await.unwrap();
        let value = vec![b'x'; 8 << 20];
        let mut request = crate::client::encode(&[&value]);
        let echo = move || {
            let (mut server, _) = listener.accept().unwrap();
            server.read_exact(&mut request).and_then(|()| server.write_all(&request)).unwrap();
            server
        };
        let server = Task::start(Queue::Bulk, unblock("echo", echo));
        let reply = client.request(&[&value]).await.unwrap();
        assert!(reply == Reply::Array(vec![Reply::Bulk(value)]) && client.is_idle());

        let is = |kind, reply| matches!(reply, Err(ClientError::Io(it)) if it.kind() == kind);
        client.set_timeout(SHORT).unwrap();
        assert!(is(ErrorKind::WouldBlock, client.receive().await));
        drop(server.join().await);
        client.set_timeout(LONG).unwrap();
        assert!(is(ErrorKind::UnexpectedEof, client.receive().await) && !client.is_idle());
    });
}
