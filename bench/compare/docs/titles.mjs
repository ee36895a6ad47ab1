// The names that the page and the chart give to backends and libraries.
const titles = {
  redis: 'Redis',
  postgres: 'PostgreSQL',
  'redis-tracked': 'Redis, tracked jobs',
  'postgres-tracked': 'PostgreSQL, tracked jobs',
  mariadb: 'MariaDB',
  sqlite: 'SQLite',
  rabbitmq: 'RabbitMQ',
  sqs: 'SQS (emulated)',
  memory: 'Memory',
};

const libraries = {
  ours: 'Kinetis Queue',
  bare: 'Baseline',
  bullmq: 'BullMQ',
  'bullmq-postgres': 'BullMQ',
  'bee-queue': 'Bee-Queue',
  'graphile-worker': 'Graphile Worker',
};

export const titleOf = (backend) => titles[backend];
export const libraryName = (library) => libraries[library] ?? library;
