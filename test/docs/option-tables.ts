import { RABBITMQ_OPTIONS, SQS_OPTIONS } from '../../lib/module/configuration/broker-variables.js';
import { CONNECTION_OPTIONS } from '../../lib/module/configuration/connection-options.js';
import { SQL_OPTIONS } from '../../lib/module/configuration/database-variables.js';
import { usageOf } from '../../lib/module/configuration/flags.js';
import { describeDefault, type Option, type OptionTable } from '../../lib/module/configuration/option.js';
import { REDIS_OPTIONS } from '../../lib/module/configuration/redis-variables.js';
import { variableOf } from '../../lib/module/configuration/variables.js';
import { WORKER_OPTIONS } from '../../lib/module/configuration/worker-options.js';

/** The option tables of docs/reference/configuration.md. */
export function optionTables(): string {
  const worker = Object.entries<Option>(WORKER_OPTIONS).map(([key, option]) => [
    code(option.flag && usageOf(option)),
    code(variableOf(option)),
    code(option.inModule && key),
    describeDefault(option),
    option.summary,
  ]);
  return [
    section('Worker options', ['Flag', 'Variable', '`worker` option', 'Default', 'Description'], worker),
    variables('Connection variables', CONNECTION_OPTIONS),
    variables('SQL variables', SQL_OPTIONS),
    variables('Redis variables', REDIS_OPTIONS),
    variables('RabbitMQ variables', RABBITMQ_OPTIONS),
    variables('SQS variables', SQS_OPTIONS),
  ].join('\n\n');
}

function variables(title: string, table: OptionTable): string {
  const rows = Object.values(table).map((option) => [
    code(variableOf(option)),
    describeDefault(option),
    option.summary,
  ]);
  return section(title, ['Variable', 'Default', 'Description'], rows);
}

function code(text: string | false | undefined): string {
  return text ? `\`${text}\`` : '';
}

function section(title: string, head: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [head, head.map(() => '---'), ...rows].map(
    (cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`,
  );
  return [`### ${title}`, '', ...lines].join('\n');
}
