//! Measures how busy the machine's processors are, which tells a slow machine from a slow application.

use std::fs;

/// On a busier machine, processes often wait for a processor.
const BUSY_PERCENT_MIN: u64 = 90;
const OTHERS_PERCENT_MIN: u64 = 50;

/// Follows the machine from before the application's start.
#[derive(Debug, Default)]
pub(crate) struct MachineLoad {
    /// When the application started, if other programs were busy until then.
    contended_since: Option<CpuTime>,
}

impl MachineLoad {
    /// The run has been idle since `quiet_since`.
    pub(crate) fn new(quiet_since: Option<CpuTime>) -> Self {
        let is_contended = |now: &CpuTime| {
            quiet_since.and_then(|it| it.busy_percent_until(*now)) >= Some(OTHERS_PERCENT_MIN)
        };
        Self {
            contended_since: CpuTime::now().filter(is_contended),
        }
    }

    /// Returns how busy the processors have been, if the application has had to compete for them. One that fills them alone is slow.
    pub(crate) fn busy_percent(&self) -> Option<u64> {
        let percent = self.contended_since?.busy_percent_until(CpuTime::now()?);
        percent.filter(|it| *it >= BUSY_PERCENT_MIN)
    }
}

/// The ticks that all processors have counted since the boot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CpuTime {
    idle: u64,
    all: u64,
}

impl CpuTime {
    /// Only Linux has the figures.
    pub(crate) fn now() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// The first line has user, nice, system, idle, iowait, irq, softirq and steal. Its later fields repeat those.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = fields.map(|it| it.parse().ok()).collect::<Option<_>>()?;
        Some(Self {
            idle: ticks.get(3..5)?.iter().sum(),
            all: ticks.iter().sum(),
        })
    }

    fn busy_percent_until(self, later: Self) -> Option<u64> {
        let idle = 100 * later.idle.checked_sub(self.idle)?;
        100_u64.checked_sub(idle.checked_div(later.all.checked_sub(self.all)?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_the_disk_is_idle_and_stolen_time_is_not() {
        let before = CpuTime::parse("cpu  10 0 10 50 0 0 0 0 0 0\ncpu0 1").unwrap();
        let after = CpuTime::parse("cpu  70 0 20 55 5 0 0 20 9 0\n").unwrap();
        assert_eq!(before.busy_percent_until(after), Some(90));
        assert_eq!(before.busy_percent_until(before), None);
    }
}
