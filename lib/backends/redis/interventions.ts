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
  paused: number,
  pausedAt: Buffer | null,
  stored: Buffer | null,
  override: Buffer | null,
  overriddenAt: Buffer | null,
  ...timers: [group: Buffer, since: number | null, until: Buffer][],
];

export async function readInterventions(
  keyspace: Keyspace,
  queue: string,
  own: LimitSettings | undefined,
): Promise<Interventions> {
  const reply = await keyspace.run<Reply>('interventions', queue, [MAX_PAUSED_GROUPS]);
  const [time, paused, pausedAt, stored, overridden, overriddenAt, ...timers] = reply;
  const now = Number(time);
  const configured = parseLimits(stored && String(stored)) ?? own;
  const override = parseOverride(overridden && String(overridden));
  const hasLimits = configured !== undefined || override !== null;
  return {
    pauses: [
      ...(paused > 0 ? activePause(null, pausedAt && Number(pausedAt), Infinity, now) : []),
      ...timers
        .flatMap(([group, since, until]) =>
          activePause(String(group) || null, since && Number(since), Number(until), now),
        )
        .filter(({ group }) => group !== null || hasLimits),
    ],
    override: activeOverride(override, configured, overriddenAt && Number(overriddenAt), now),
  };
}
