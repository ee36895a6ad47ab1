import { existsSync } from 'node:fs';
import * as Sentry from '@sentry/nestjs';

// This file runs before ConfigModule reads .env.
if (existsSync('.env')) process.loadEnvFile();

Sentry.init({
  dsn: process.env.SENTRY_DSN,
  // Each of these can contain a job's arguments.
  dataCollection: {
    httpBodies: [],
    urlQueryParams: false,
    databaseQueryData: false,
    stackFrameVariables: false,
  },
  // Console would send what a handler prints. Dedupe would drop the same error of a second job.
  integrations: (defaults) => defaults.filter(({ name }) => name !== 'Console' && name !== 'Dedupe'),
  beforeSend(event) {
    for (const exception of event.exception?.values ?? []) {
      // Drizzle appends the values of a failed query to its message.
      exception.value = exception.value?.replace(/\nparams: .*/s, '');
    }
    return event;
  },
});
