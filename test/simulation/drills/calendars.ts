// Cron patterns across a change of the clocks.
// The library imports the parser on first use, which must not take real time.
import 'cron-parser';
import { sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';

const HALF_HOUR_MS = 1_800_000;
const DAY_MS = 48 * HALF_HOUR_MS;
/** Each zone with a Sunday on which its clocks change, if they ever do. */
const PLACES = [
  ['Europe/Berlin', '2030-03-31'],
  ['Europe/Berlin', '2030-10-27'],
  ['America/New_York', '2030-03-10'],
  ['America/New_York', '2030-11-03'],
  ['Asia/Kolkata', '2030-06-02'],
  ['UTC', '2030-06-02'],
];
const WEEKDAYS = {
  '*': [0, 1, 2, 3, 4, 5, 6],
  'SAT-SUN': [6, 0],
  'Sunday, Monday': [0, 1],
  'fri-mon': [5, 6, 0, 1],
  '0,7': [0],
};
const HOURS = { '2': [2], '1-3': [1, 2, 3], '23-1': [23, 0, 1], '*/12': [0, 12], '1,1-2': [1, 2] };
const SUSPICIOUS = [
  { cron: '*/7 * * * *' },
  { cron: '0 3 * * *', timeZone: 'EST' },
  { cron: '0 3 * * *', timeZone: 'Etc/GMT+2' },
];
const INVALID = [
  { cron: '*/45 * * * *' },
  { cron: '0 12 * * ? *' },
  { cron: '0 3 * *' },
  { cron: '@every 5m' },
  { cron: '@sometimes' },
  { cron: 'TZ=UTC 0 3 * * *' },
  { cron: '0 3 * * *', timeZone: 'Mars/Olympus' },
  { cron: '0 3 * * *', everySeconds: 5 },
  { everySeconds: 5, timeZone: 'UTC' },
  {},
];

/** Walks a wall clock. A time that it skips is due that much later, and a time that it repeats is due once. */
function dueTimes(timeZone: string, from: number, to: number, matches: (local: Date) => boolean) {
  const format = new Intl.DateTimeFormat('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'short' });
  const localAt = (time: number) => Date.parse(`${format.format(time).replace(' ', 'T')}Z`);
  const times = new Set<number>();
  for (let time = from + HALF_HOUR_MS, next = localAt(time); time <= to; time += HALF_HOUR_MS) {
    const [local, first] = [localAt(time), next];
    for (; next <= local; next += HALF_HOUR_MS)
      if (matches(new Date(next))) times.add(next === local ? time : time + next - first);
  }
  return [...times].sort((a, b) => a - b);
}

/** No worker runs for three days. Then two workers catch up on the due times of several patterns. */
export async function calendars(drill: Drill) {
  const [timeZone, sunday] = drill.pick(PLACES);
  const [from, to] = [Date.parse(sunday) - DAY_MS, Date.parse(sunday) + 2 * DAY_MS];
  await sleepUntil(from + 1_000);
  const { schedules, admin } = await drill.connect();
  const job = (label: string) => new Task({ label });
  const patterns = drill.some(3, 4, (index) => {
    const [minute, hours, weekdays] = [[0, 30], Object.keys(HOURS), Object.keys(WEEKDAYS)].map((each) =>
      drill.pick(each),
    );
    const matches = (local: Date) =>
      local.getUTCMinutes() === minute &&
      HOURS[hours].includes(local.getUTCHours()) &&
      WEEKDAYS[weekdays].includes(local.getUTCDay());
    const cron = `${minute} ${hours} * * ${weekdays}`;
    return { name: `cron${index}`, cron, times: dueTimes(timeZone, from, to, matches) };
  });
  for (const { name, cron, times } of patterns) {
    const { nextRunAt } = await schedules.upsert(name, { cron, timeZone, missed: 'all', job: job(name) });
    drill.expect(`The first due time of ${cron} in ${timeZone}`, nextRunAt.getTime(), times[0]);
  }
  await schedules.upsert('paused', { cron: '@DAILY', job: job('paused') });
  await schedules.pause('paused');
  const yearly = await schedules.upsert('yearly', { cron: '0 0 1 January *', job: job('yearly') });
  drill.expect('The due time of a yearly schedule', yearly.nextRunAt.getTime(), Date.UTC(2031, 0));
  drill.expect('The warnings of ordinary patterns', drill.warnings, []);

  await sleepUntil(to + 1_000);
  const names = patterns.map(({ name }) => name);
  drill.expect(
    'The schedules that need a worker',
    (await admin.demand({ queues: ['default'] })).dueSchedules.toSorted(),
    names,
  );
  drill.expect('The due times that a pause has missed', (await schedules.get('paused')).pause.missed, 3);
  await Promise.all([drill.worker(), drill.worker()]);
  await sleep(4_000);
  for (const { name, cron, times } of patterns) {
    const fired = drill.runsOf(name).map(({ scheduledAt }) => scheduledAt);
    drill.expect(
      `The due times of ${cron} in ${timeZone}`,
      fired.sort((a, b) => a - b),
      times,
    );
  }
  drill.expect('The schedules that have fired', [...new Set(drill.labels)], names);

  for (const timing of SUSPICIOUS) {
    drill.warnings.length = 0;
    await schedules.upsert('suspicious', { ...timing, job: job('suspicious') });
    drill.expect(`Whether ${JSON.stringify(timing)} causes a warning`, drill.warnings.length > 0, true);
  }
  for (const timing of INVALID)
    await drill.expectError(JSON.stringify(timing), () =>
      schedules.upsert('invalid', { ...timing, job: job('invalid') }),
    );
  drill.expect('The invalid schedule', await schedules.get('invalid'), null);
}

/** One timer lasts for 24 days at most. */
async function sleepUntil(time: number) {
  while (Date.now() < time) await sleep(Math.min(time - Date.now(), 20 * DAY_MS));
}
