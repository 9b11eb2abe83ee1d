use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, civil};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

fn parse(text: &str, zone: &str) -> Result<Timetable, String> {
    Timetable::parse(text, zone, &TimeZoneDatabase::none())
}

fn seconds(utc: &str) -> u64 {
    let time: Timestamp = format!("{utc}:00Z").parse().unwrap();
    time.as_second().unsigned_abs()
}

/// Asserts the first ticks after `start`, given in UTC as `MM-DDTHH:MM`.
#[track_caller]
fn assert_ticks(text: &str, zone: &str, start: &str, expected: &str) {
    let timetable = parse(text, zone).unwrap();
    let ticks = std::iter::successors(Some(seconds(start)), |time| timetable.after(*time));
    let ticks = ticks.skip(1).take(expected.split(' ').count());
    let ticks: Vec<_> = ticks
        .map(|tick| format_time(tick)[5..16].to_owned())
        .collect();
    assert_eq!(ticks.join(" "), expected, "{text:?}");
}

#[test]
fn expressions_mean_what_their_dialect_says() {
    // 1 January 2025 is a Wednesday.
    for (text, expected) in [
        (
            "5/20 * * * *",
            "01-01T00:05 01-01T00:25 01-01T00:45 01-01T01:05",
        ),
        ("0 22-2/2 * * *", "01-01T02:00 01-01T22:00 01-02T00:00"),
        (
            "0 0 * * fri-Mon",
            "01-03T00:00 01-04T00:00 01-05T00:00 01-06T00:00 01-10T00:00",
        ),
        ("0 0 * * 7", "01-05T00:00"),
        ("0 0 * * 6-7", "01-04T00:00 01-05T00:00 01-11T00:00"),
        ("0 0 * * 0-7", "01-02T00:00 01-03T00:00"),
        ("0 0 1 December-feb ?", "02-01T00:00 12-01T00:00"),
        ("0 0 ? * 1", "01-06T00:00"),
        ("0 0 4 * MON", "01-04T00:00 01-06T00:00"),
        ("0 0 */2 * MON", "01-13T00:00 01-27T00:00"),
        ("0 0 1-31/2 * MON", "01-03T00:00 01-05T00:00 01-06T00:00"),
        ("0 0 1-7 * */7", "01-05T00:00 02-02T00:00"),
        ("0 0 */100,1-7 * MON", "01-06T00:00 02-03T00:00"),
        ("0 0 13 * +FRI", "06-13T00:00"),
        ("0 0 L * *", "01-31T00:00 02-28T00:00"),
        ("0 0 0 L-2 * ?", "01-29T00:00 02-26T00:00"),
        ("0 0 0 LW 5,8 ?", "05-30T00:00 08-29T00:00"),
        (
            "0 0 0 1W,15W 2,6 ?",
            "02-03T00:00 02-14T00:00 06-02T00:00 06-16T00:00",
        ),
        ("0 0 0 ? * FRI#3", "01-17T00:00 02-21T00:00"),
        ("0 0 0 ? * friL", "01-31T00:00 02-28T00:00"),
        ("0 0 * * 7#L", "01-26T00:00"),
        (
            "0 0/30 9 ? * MON-FRI 2025",
            "01-01T09:00 01-01T09:30 01-02T09:00",
        ),
        ("0 0 0 29 2 * 2029-2040", "02-29T00:00"),
        ("@Midnight", "01-02T00:00"),
        ("@weekly", "01-05T00:00"),
        ("@every 1h30m", "01-01T01:30 01-01T03:00"),
        ("@every 1.5h", "01-01T01:30"),
        ("\u{feff} 0\t3  * * *\r\n", "01-01T03:00"),
        ("CRON_TZ=Asia/Tokyo 0 12 * * *", "01-01T03:00"),
        ("TZ=europe/berlin @daily", "01-01T23:00"),
    ] {
        assert_ticks(text, "", "2025-01-01T00:00", expected);
    }
}

#[test]
fn a_refusal_names_its_cause() {
    for (text, cause) in [
        ("", "0 fields"),
        ("every day", "minute, hour, day, month and weekday"),
        ("60 * * * *", "minute \"60\" must be a number from 0 to 59"),
        ("0 0 0 * *", "day of month \"0\""),
        ("0 0 * * 8", "day of week \"8\""),
        ("0 0 * MON *", "a name such as JAN"),
        ("*/0 * * * *", "positive"),
        ("*/90 * * * *", "@every"),
        ("0 0 1, 15 * *", "empty list item"),
        ("H * * * *", "hashed"),
        ("0 0 1-5W * *", "single day"),
        ("0 0 * * L", "FRIL"),
        ("0 0 * * 5#6", "1 to 5"),
        ("0 15 10 ? * 6L", "ambiguous"),
        ("0 0 12 ? * 2-6 *", "ambiguous"),
        ("0 12 * * ? *", "the first field is seconds"),
        ("0 3 * * * 2030", "the seventh is the year"),
        ("@reboot", "is not supported"),
        ("@fortnightly", "alias"),
        ("@every 500ms", "whole number of seconds"),
        ("@every", "whole number of seconds"),
        (
            "TZ=Europe/Berln @daily",
            "unknown time zone \"Europe/Berln\"",
        ),
        ("0 0 30 2 *", "no future time"),
        ("0 0 0 1 1 ? 2020", "no future time"),
        ("TZ=America/New_York * 2 8-14 3 +SUN", "no future time"),
    ] {
        let checked = parse(text, "")
            .and_then(|timetable| timetable.check_future(seconds("2025-01-01T00:00")));
        let error = checked.expect_err(text);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_zone_must_be_one_iana_zone() {
    for zone in [
        "localtime",
        "Etc/Unknown",
        "../../etc/passwd",
        "UTC+2",
        "CEST",
    ] {
        assert!(
            parse("@daily", zone)
                .unwrap_err()
                .contains("unknown time zone"),
            "{zone}"
        );
    }
    assert!(
        parse("TZ=Asia/Tokyo @daily", "UTC")
            .unwrap_err()
            .contains("contradicts")
    );
    assert_eq!(
        parse("TZ=Asia/Tokyo @daily", "asia/tokyo")
            .unwrap()
            .zone_name(),
        "Asia/Tokyo"
    );
}

#[test]
fn a_fixed_time_runs_once_on_the_day_of_a_clock_change() {
    let berlin = |text, start, expected| assert_ticks(text, "Europe/Berlin", start, expected);
    berlin(
        "15,45 2 * * *",
        "2025-03-29T23:00",
        "03-30T01:00 03-31T00:15",
    );
    berlin("30 2 * * *", "2025-10-25T23:00", "10-26T00:30 10-27T01:30");
}

#[test]
fn an_interval_keeps_its_pace_through_a_clock_change() {
    let berlin = |text, start, expected| assert_ticks(text, "Europe/Berlin", start, expected);
    berlin("30 * * * *", "2025-03-30T00:00", "03-30T00:30 03-30T01:30");
    berlin(
        "@hourly",
        "2025-10-25T23:30",
        "10-26T00:00 10-26T01:00 10-26T02:00",
    );
    berlin(
        "0 0 0/1 * * ?",
        "2025-10-25T23:30",
        "10-26T00:00 10-26T01:00 10-26T02:00",
    );
    berlin(
        "0 */30 2 26 10 ? 2025",
        "2025-10-26T00:10",
        "10-26T00:30 10-26T01:00 10-26T01:30",
    );
}

#[test]
fn missed_ticks_follow_the_policy() {
    let (hourly, start) = (parse("@hourly", "").unwrap(), seconds("2026-01-01T00:00"));
    let due = |missed, elapsed| hourly.due(missed, start, start + elapsed);
    assert_eq!(due(Missed::Skip, 3599), Due::At(start + 3600));
    assert_eq!(due(Missed::Skip, 3 * 3600 + 30), Due::Now(start + 3 * 3600));
    assert_eq!(
        due(Missed::Skip, 3 * 3600 + 31),
        Due::Missed(start + 3 * 3600)
    );
    assert_eq!(
        due(Missed::Last, 3 * 3600 + 600),
        Due::Now(start + 3 * 3600)
    );
    assert_eq!(due(Missed::All, 3 * 3600 + 600), Due::Now(start + 3600));
}

/// Returns a random field and the values that it lists.
fn random_field(random: &mut SmallRng, min: i8, max: i8, stars: f64) -> (String, Vec<i8>) {
    let all = || min..=max;
    if random.random_bool(stars) {
        let step = *[1, 1, 1, 2, 3].choose(random).unwrap();
        return (format!("*/{step}"), all().step_by(step).collect());
    }
    let (mut items, mut values) = (Vec::new(), Vec::new());
    for _ in 0..random.random_range(1..4) {
        let (first, count, step) = (
            random.random_range(all()),
            random.random_range(1..7),
            random.random_range(1..4),
        );
        let range: Vec<i8> = all()
            .cycle()
            .skip_while(|value| *value != first)
            .take(count)
            .collect();
        items.push(format!("{first}-{}/{step}", range[count - 1]));
        values.extend(range.into_iter().step_by(step));
    }
    (items.join(","), values)
}

/// Compares with a daemon that wakes every minute and looks at the local clock, as cron(8) does.
#[test]
fn ticks_equal_those_of_a_daemon_that_checks_every_minute() {
    let random = &mut SmallRng::seed_from_u64(1);
    let transitions = [
        ("Europe/Berlin", "2025-03-30T01:00"),
        ("Europe/Berlin", "2025-10-26T01:00"),
        ("America/Havana", "2025-11-02T05:00"),
        ("America/Santiago", "2025-09-07T04:00"),
        ("America/Santiago", "2025-04-06T03:00"),
        ("Australia/Lord_Howe", "2025-10-04T15:30"),
        ("Antarctica/Troll", "2025-10-26T01:00"),
        ("Pacific/Apia", "2011-12-30T10:00"),
        ("UTC", "2024-02-29T00:00"),
    ];
    for _ in 0..150 {
        let (name, transition) = transitions.choose(random).unwrap();
        let zone: TimeZone = TimeZoneDatabase::bundled().get(name).unwrap();
        let fields = [
            (0, 59, 0.3),
            (0, 23, 0.3),
            (1, 31, 0.7),
            (1, 12, 0.9),
            (0, 6, 0.6),
        ];
        let fields = fields.map(|(min, max, stars)| random_field(random, min, max, stars));
        let is_star = |field: usize| fields[field].0.starts_with('*');
        let matches = |minute: i64| {
            let time: civil::DateTime =
                TimeZone::UTC.to_datetime(Timestamp::from_second(minute * 60).unwrap());
            let values = [
                time.minute(),
                time.hour(),
                time.day(),
                time.month(),
                time.weekday().to_sunday_zero_offset(),
            ];
            let has = |field: usize| fields[field].1.contains(&values[field]);
            has(0)
                && has(1)
                && has(3)
                && if is_star(2) || is_star(4) {
                    has(2) && has(4)
                } else {
                    has(2) || has(4)
                }
        };
        let local = |time: u64| {
            let time = Timestamp::from_second(time.cast_signed()).unwrap();
            (time.as_second() + i64::from(zone.to_offset(time).seconds())) / 60
        };
        let (start, end) = (seconds(transition) - 3 * 86400, seconds(transition) + 86400);
        let (mut expected, mut reached) = (Vec::new(), local(start));
        for time in (start + 60..=end).step_by(60) {
            let now = local(time);
            let follows_clock = is_star(0) || is_star(1) || (now - reached - 1).abs() >= 180;
            if if follows_clock {
                matches(now)
            } else {
                (reached + 1..=now).any(matches)
            } {
                expected.push(time);
            }
            reached = if follows_clock { now } else { reached.max(now) };
        }

        let text = fields.each_ref().map(|(text, _)| text.as_str()).join(" ");
        let timetable = parse(&text, name).unwrap();
        let ticks = std::iter::successors(timetable.after(start), |time| timetable.after(*time));
        assert_eq!(
            ticks.take_while(|tick| *tick <= end).collect::<Vec<_>>(),
            expected,
            "{text} in {name}"
        );
        for _ in 0..10 {
            let now = seconds(transition) - 7200 + random.random_range(0..14400);
            let (past, future) = expected.split_at(expected.partition_point(|tick| *tick <= now));
            assert_eq!(
                timetable.after(now).filter(|tick| *tick <= end).as_ref(),
                future.first(),
                "{text} in {name}"
            );
            if let Some(latest) = past.last() {
                assert_eq!(
                    timetable.due(Missed::Last, start, now),
                    Due::Now(*latest),
                    "{text} in {name}"
                );
            }
        }
    }
}

#[test]
fn arbitrary_input_keeps_the_invariants() {
    let samples = [
        "*/5 1-3,22-2/2 L-3W,15W,LW jan-Dec 5L,sun#2",
        "CRON_TZ=Europe/Berlin 0 0/15 2 ? * MON-FRI 2025-2030",
        "0 0 29 2 +7",
        "* * * * * *",
        "@every 1h30m",
    ];
    baton_test_cluster::inputs::texts(&samples, 5000).for_each(|input| fuzz::fuzz(&input));
}

#[test]
fn a_record_describes_only_the_run_that_the_job_key_names() {
    use baton_proto::v1::schedule_run::Result as RunResult;
    let run = Run {
        time: 3600,
        outcome: Outcome::Failed("exit code 3".to_owned()),
    };
    let record = Record::new(
        &parse("@hourly", "").unwrap(),
        Missed::Skip,
        3600,
        Some(run),
        Tally::default(),
    );
    let record = Record::decode(&record.encode());
    let result = |last: &str| {
        let info = describe(
            "job",
            last.as_bytes(),
            &record,
            false,
            7300,
            &TimeZoneDatabase::none(),
        );
        info.last_run.map(|run| run.result())
    };
    assert_eq!(result("3600"), Some(RunResult::Failed));
    assert_eq!(result("7200"), Some(RunResult::Unknown));
    assert_eq!(result("7250"), None);
}

#[test]
fn a_running_cron_job_skips_the_ticks_that_can_no_longer_run() {
    let skips = |missed, is_running| {
        let hourly = parse("@hourly", "").unwrap();
        let record = Record::new(&hourly, missed, 3600, None, Tally::default());
        let (now, zones) = (4 * 3600 + 60, TimeZoneDatabase::none());
        describe("job", b"3600", &record, is_running, now, &zones).skips
    };
    let policies = [Missed::Skip, Missed::Last, Missed::All];
    assert_eq!(policies.map(|missed| skips(missed, true)), [3, 2, 0]);
    assert_eq!(skips(Missed::Skip, false), 0);
}

#[test]
fn progress_of_an_earlier_release_counts_its_skipped_tick() {
    let skips = |skipped: &str| {
        let json =
            format!(r#"{{"last":9,"tick":9,"skipped":{skipped},"job":null,"problem":null}}"#);
        let progress: schedule::Progress = serde_json::from_str(&json).unwrap();
        progress.skips()
    };
    assert_eq!((skips("null"), skips("\"missed\"")), (0, 1));
}
