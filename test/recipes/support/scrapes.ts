import { stringify } from 'yaml';
import type { Shop } from './shop.js';

/** Returns the samples that a process serves, by their name and labels. */
export async function scrape(port: number): Promise<Map<string, number>> {
  const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  const samples = [...text.matchAll(/^(\w+\{.*\}) (\S+)$/gm)];
  return new Map(samples.map(([, series, value]) => [series, Number(value)]));
}

/** Records real scrapes, and replays them to the alert rules as if they were a minute apart. */
export class Scrapes {
  /** The value of each series in each minute. A series has no value before its first sample. */
  readonly #series = new Map<string, number[]>();
  #minutes = 0;

  constructor(private readonly shop: Shop) {}

  /** Scrapes the ports once for each minute, after `work` has done what happens in that minute. */
  async record(minutes: number, ports: number[], work?: () => Promise<unknown>): Promise<void> {
    for (let count = 0; count < minutes; count += 1) {
      await work?.();
      for (const port of ports) await this.#add(port);
      this.#minutes += 1;
    }
  }

  async #add(port: number): Promise<void> {
    for (const [served, value] of await scrape(port)) {
      // Prometheus adds this label to tell its targets apart.
      const series = served.replace('{', `{instance="127.0.0.1:${port}",`);
      const values = this.#series.get(series) ?? [];
      values[this.#minutes] = value;
      this.#series.set(series, values);
    }
  }

  /** Rejects unless exactly these alerts have fired at some time, each for the queue `mail`. */
  async expectAlerts(...alerts: string[]): Promise<void> {
    const input_series = [...this.#series].map(([series, values]) => ({
      series,
      values: Array.from(values, (value) => value ?? '_').join(' '),
    }));
    const fired = {
      expr: 'group by (alertname, messaging_destination_name) (max_over_time(ALERTS{alertstate="firing"}[1d]))',
      eval_time: `${this.#minutes - 1}m`,
      exp_samples: alerts.map((alert) => ({
        labels: `{alertname="${alert}",messaging_destination_name="mail"}`,
        value: 1,
      })),
    };
    const tests = [{ interval: '1m', input_series, promql_expr_test: [fired] }];
    this.shop.write('scrapes.yml', stringify({ rule_files: ['kinetis-queue.rules.yml'], tests }));
    await this.shop.run('promtool test rules scrapes.yml');
  }
}
