// Summarizes the scaling figures of all rounds.
import { figureOf, ratioOf } from '../figures.mjs';

/** `{ payload: [{ bytes, jobs, perSecond }], processes: […], backlog }` of what was measured; null where nothing was. */
export function summarizeScales(rounds, plan) {
  const figure = (name) => figureOf(rounds.map((round) => round[name]));
  const measured = (rows) => rows.filter(({ perSecond }) => perSecond !== null);
  const payload = measured(
    plan.payload.map((row) => ({ ...row, perSecond: figure(`payload.${row.bytes}`) })),
  );
  const { counts, jobs } = plan.processes;
  const processes = measured(
    counts.map((count) => ({ processes: count, jobs, perSecond: figure(`processes.${count}`) })),
  );
  const backlog = backlogOf(rounds, plan.backlog, figure);
  if (payload.length + processes.length === 0 && backlog === null) return null;
  return { payload, processes, backlog };
}

function backlogOf(rounds, plan, figure) {
  if (plan === null) return null;
  const [small, large] = [`backlog.${plan.small}`, `backlog.${plan.large}`];
  const ratio = ratioOf(rounds, (round) => [round[large], round[small]]);
  if (ratio === null) return null;
  return {
    rounds: rounds.filter((round) => round[large] !== undefined).length,
    fillSeconds: figure('fillSeconds').median,
    small: { jobs: plan.small, perSecond: figure(small) },
    large: { jobs: plan.large, perSecond: figure(large) },
    ratio,
  };
}
