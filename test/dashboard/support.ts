import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { onTestFinished } from 'vitest';
import { QueueDashboardModule } from '../../lib/dashboard.js';
import {
  type BackendFactory,
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  QueueAdmin,
  QueueWorkers,
  Sensitive,
} from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';

export const MARKUP = `"'><x-injected a=&b>`;

@Job({ name: `Pay${MARKUP}`, queue: 'pay' })
export class Pay {
  constructor(
    readonly note: string,
    @Sensitive() readonly token: string = 'hunter2',
  ) {}

  @Handle()
  handle(delivery: JobDelivery) {
    delivery.log(`${this.note} ${this.token}`);
    throw new Error(`${this.note} ${this.token}`);
  }
}

/** Returns a job class without arguments. */
export function jobNamed(name: string, run: (delivery: JobDelivery) => unknown, options = {}) {
  @Job({ name, queue: 'pay', ...options })
  class Named {
    @Handle()
    handle(delivery: JobDelivery) {
      return run(delivery);
    }
  }
  return Named;
}

type Params = Record<string, string>;

/** Returns what the form of an action on a page sends, without the fields that a user fills in. */
export function formIn({ text }: { text: string }, action: string): Params {
  const forms = [...text.matchAll(/method="post" action="(.*?)"/g)].map(([, query]) =>
    Object.fromEntries(new URLSearchParams(query!.replaceAll('&#38;', '&'))),
  );
  const form = forms.find((each) => each['do'] === action);
  if (form === undefined) throw new Error(`The page has no form for ${action}.`);
  return form;
}

/** Returns the query of the first link on a page that has `part` in it. */
export function linkIn({ text }: { text: string }, part: string): string {
  const queries = [...text.matchAll(/href="\?(.*?)"/g)].map(([, query]) => query!.replaceAll('&#38;', '&'));
  const query = queries.find((each) => each.includes(part));
  if (query === undefined) throw new Error(`The page has no link with ${part}.`);
  return query;
}

/** Starts an application with a global prefix and the dashboard. */
export async function startDashboard(
  options: Parameters<typeof QueueDashboardModule.register>[0] = { allowAnonymous: true },
  { platform = 'express', connections = {} as Record<string, BackendFactory>, jobs = [] as any[] } = {},
) {
  @Module({
    imports: [
      KinetisQueueModule.forRoot({
        connections: { default: memory({ stateStore: true, monitoring: true, track: true }), ...connections },
      }),
      QueueDashboardModule.register(options),
    ],
    providers: provideJobs(Pay, ...jobs),
  })
  class AppModule {}
  const logged: unknown[] = [];
  const log = (message: unknown, context: unknown) => context === 'QueueDashboard' && logged.push(message);
  const settings = {
    logger: { log, warn: log, error: log },
    abortOnError: false,
    forceCloseConnections: true,
  };
  const app = await (platform === 'fastify'
    ? NestFactory.create(AppModule, new FastifyAdapter(), settings)
    : NestFactory.create(AppModule, settings));
  onTestFinished(() => app.close());
  await app.setGlobalPrefix('api').listen(0, '127.0.0.1');
  const origin = await app.getUrl();
  const url = `${origin}/api/queues`;
  const get = async (params: Params | string, init: RequestInit = {}) => {
    const response = await fetch(`${url}?${new URLSearchParams(params)}`, { redirect: 'manual', ...init });
    return {
      status: response.status,
      text: await response.text(),
      location: response.headers.get('location'),
    };
  };
  /** Returns a page once its diagnosis has ended. */
  const open = (params: Params | string) =>
    waitFor('the diagnosis', () => get(params).then(({ text }) => !text.includes('checking') && text));
  const post = (form: Params, headers: Params = { origin }) =>
    get({}, { method: 'POST', headers, body: new URLSearchParams(form) });
  const [queue, admin] = [app.get(Queue), await app.resolve(QueueAdmin)];
  return { origin, url, get, open, post, queue, admin, logged, workers: app.get(QueueWorkers) };
}
