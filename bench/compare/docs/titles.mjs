const titles = {
  redis: 'Redis',
  postgres: 'PostgreSQL',
  mariadb: 'MariaDB',
  sqlite: 'SQLite',
  rabbitmq: 'RabbitMQ',
  sqs: 'SQS (emulated)',
  memory: 'Memory',
};

export const titleOf = (backend) => titles[backend];
