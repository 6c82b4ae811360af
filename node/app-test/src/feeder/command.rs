//! The input of --feed: a command that reads ids, and prints those that were accepted.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, PipeReader, PipeWriter, Write},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use rustix::io::ioctl_fionread;
use tokio::{
    sync::oneshot::{Receiver, error::TryRecvError},
    time::{Instant, sleep},
};

use super::{
    super::{
        history::Id,
        instances::{Directory, Process, tail},
    },
    Pace, check_limits,
};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) struct Feed {
    process: Process,
    input: PipeWriter,
    /// Shows whether the command has read the last id.
    unread: PipeReader,
    accepted: PathBuf,
    log: PathBuf,
}

impl Feed {
    pub(super) fn start(mut command: Command, directory: &Directory) -> io::Result<Self> {
        let ((unread, input), accepted, log) = (
            io::pipe()?,
            directory.join("accepted-ids"),
            directory.join("feed.log"),
        );
        command
            .stdin(unread.try_clone()?)
            .stdout(File::create(&accepted)?)
            .stderr(File::create(&log)?);
        Ok(Self {
            process: Process::spawn_as_is(&mut command)?,
            input,
            unread,
            accepted,
            log,
        })
    }

    pub(super) async fn run(
        mut self,
        mut pace: Pace,
        mut stopped: Receiver<()>,
        timeout: Duration,
    ) -> Result<BTreeSet<Id>, String> {
        let failure = |what: String| {
            [vec![format!("--feed {what}")], tail(&self.log)]
                .concat()
                .join("\n")
        };
        let io_error = |error: io::Error| error.to_string();
        let mut last = Id(0);
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            if let Some(status) = self.process.exit_status() {
                return Err(failure(format!(
                    "exited before the end of its input ({status})"
                )));
            }
            // One id at a time: the write cannot block, and a slow command gets no backlog.
            if ioctl_fionread(&self.unread).is_ok_and(|bytes| bytes > 0) {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            pace.tick().await;
            last.0 += 1;
            check_limits(last.0 as usize, 0)?;
            self.input
                .write_all(format!("{last}\n").as_bytes())
                .map_err(io_error)?;
        }
        drop(self.input);
        let deadline = Instant::now() + timeout;
        // Its status is ignored: that of a shell loop says only whether the last id was accepted.
        while self.process.exit_status().is_none() {
            if Instant::now() >= deadline {
                return Err(failure(format!(
                    "did not exit within {} s of the end of its input",
                    timeout.as_secs()
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        check_limits(
            0,
            fs::metadata(&self.accepted).map_err(io_error)?.len() as usize,
        )?;
        let ids: BTreeSet<Id> = Id::all_in(&fs::read(&self.accepted).map_err(io_error)?)
            .filter(|id| *id <= last)
            .collect();
        if ids.is_empty() {
            return Err(failure("printed no accepted id".to_owned()));
        }
        Ok(ids)
    }
}
