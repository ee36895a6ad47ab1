import {
  activeOverride,
  activePause,
  type Interventions,
  type LimitSettings,
  MAX_PAUSED_GROUPS,
  parseLimits,
  parseOverride,
} from '../../contract/index.js';
import type { Keyspace } from './keyspace.js';

type Reply = [
  now: Buffer,
  paused: Buffer | null,
  stored: Buffer | null,
  applied: Buffer | null,
  override: Buffer | null,
  ...timers: [group: Buffer, since: number | null, until: Buffer][],
];

/** See scripts/override-limits.lua. */
const OVERRIDE_TIME = /^\{("\w+":)(\d+),\1/;

export async function readInterventions(
  keyspace: Keyspace,
  queue: string,
  own: LimitSettings | undefined,
): Promise<Interventions> {
  const reply = await keyspace.run<Reply>('interventions', queue, [MAX_PAUSED_GROUPS]);
  const [time, paused, stored, applied, overridden, ...timers] = reply;
  const now = Number(time);
  const configured = parseLimits(stored && String(stored)) ?? own ?? parseLimits(applied && String(applied));
  const override = parseOverride(overridden && String(overridden));
  const overriddenAt = OVERRIDE_TIME.exec(String(overridden))?.[2];
  const hasLimits = configured !== undefined || override !== null;
  // Version 0.4.0 stores 1 instead of the time.
  const pausedAt = Number(paused) > 1 ? Number(paused) : null;
  return {
    pauses: [
      ...(paused ? activePause(null, pausedAt, Infinity, now) : []),
      ...timers
        .flatMap(([group, since, until]) =>
          activePause(String(group) || null, since && Number(since), Number(until), now),
        )
        .filter(({ group }) => group !== null || hasLimits),
    ],
    override: activeOverride(override, configured, overriddenAt ? Number(overriddenAt) : null, now),
  };
}
