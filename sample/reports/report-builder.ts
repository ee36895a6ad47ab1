import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { MikroORM } from '@mikro-orm/core';
import { appendLine } from '../append-line.js';
import { Registration } from '../registrations/registration.entity.js';
import { readSettings } from '../settings.js';

const DAY_MS = 24 * 3_600_000;

export interface Report {
  readonly month: string;
  readonly registrations: number;
}

/** Counts the registrations of a month, day by day, and writes a line to the reports file. */
@Injectable()
export class ReportBuilder {
  readonly #settings = readSettings();

  constructor(private readonly orm: MikroORM) {}

  async build(
    month: string,
    signal: AbortSignal,
    onProgress: (percent: number) => Promise<void>,
  ): Promise<Report> {
    const first = new Date(`${month}-01T00:00:00Z`);
    const days = new Date(Date.UTC(first.getUTCFullYear(), first.getUTCMonth() + 1, 0)).getUTCDate();
    const startOf = (day: number): Date => new Date(first.getTime() + day * DAY_MS);
    let registrations = 0;
    for (let day = 0; day < days; day += 1) {
      // The pause stands in for slow work, so that there is progress to watch.
      await setTimeout(this.#settings.reportDayMs, undefined, { signal });
      const registeredAt = { $gte: startOf(day), $lt: startOf(day + 1) };
      registrations += await this.orm.em.fork().count(Registration, { registeredAt });
      await onProgress(Math.round((100 * (day + 1)) / days));
    }
    await appendLine(this.#settings.reportsFile, `${month}: ${registrations} registrations`);
    return { month, registrations };
  }
}
