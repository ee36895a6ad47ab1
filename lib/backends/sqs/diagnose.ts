import { ok, problem, warning } from '../../contract/findings.js';
import { type Finding, QueueConfigurationException, ServerRefused } from '../../contract/index.js';
import { DeadLetterQueues } from './dead-letter-queues.js';
import { RequestFailed } from './errors.js';
import type { QueueRef, SqsQueues } from './queues.js';

/** 14 days, which is the most that SQS allows. */
const LONGEST_RETENTION_SECONDS = 1_209_600;

/** Checks that SQS responds, which `connect()` may not have done, and that the queues keep their jobs. */
export async function diagnoseSqs(queues: SqsQueues, names: readonly string[]): Promise<readonly Finding[]> {
  const first = names[0] ?? queues.settings.deadLetterQueue;
  if (!first) {
    const message = 'SQS was not contacted, because every request needs a queue and none was named';
    return [warning('server', message, 'name a queue, as in --queue=mail')];
  }
  await queues.check(first, 'diagnose()').catch((error: unknown) => {
    // A rejection is a response too. The check of the queue reports it.
    if (!(error instanceof ServerRefused)) throw error;
  });
  // An instance of its own remembers no earlier policy, and does not affect this process's workers.
  const deadLetters = new DeadLetterQueues(queues);
  const findings = [ok('server', `SQS responds for the queue "${first}"`)];
  const targets = new Set(deadLetters.configured && [deadLetters.configured.sqsName]);
  for (const name of names) {
    findings.push(...(await checkAttributes(queues, name, `queue ${name}`)));
    try {
      await deadLetters.require([name]);
    } catch (error) {
      if (!(error instanceof QueueConfigurationException)) throw error;
      findings.push(
        problem(`queue ${name}`, error.message, 'see "Dead-letter queue" in docs/backends/sqs.md'),
      );
      continue;
    }
    const target = await deadLetters.readPolicy(name);
    if (target !== null && !(target instanceof RequestFailed)) targets.add(target.sqsName);
  }
  for (const sqsName of targets)
    findings.push(...(await checkAttributes(queues, { sqsName }, 'dead-letter queue')));
  return findings;
}

async function checkAttributes(queues: SqsQueues, queue: QueueRef, topic: string): Promise<Finding[]> {
  const name = queues.nameOf(queue);
  const attributes = await queues.attributes(queue, ['MessageRetentionPeriod', 'KmsMasterKeyId']);
  if (attributes instanceof RequestFailed) {
    if (!attributes.isPermanent) throw queues.translate(attributes, 'diagnose()', queue);
    if (attributes.keyProblem !== null) {
      const { message } = queues.translate(attributes, 'diagnose()', queue);
      return [problem(topic, message, 'see "KMS keys" in docs/backends/sqs.md')];
    }
    // The count of a job queue fails in the same way, and is reported.
    if (typeof queue === 'string') return [];
    const message = `the retention period of "${name}" cannot be read (${attributes.serviceError?.code})`;
    return [warning(topic, message, 'check that the queue exists, and allow sqs:GetQueueAttributes on it')];
  }
  const { MessageRetentionPeriod = LONGEST_RETENTION_SECONDS, KmsMasterKeyId } = attributes;
  const findings = checkRetention(name, Number(MessageRetentionPeriod), topic);
  if (!KmsMasterKeyId) return findings;
  const message = `"${name}" is encrypted with the KMS key ${KmsMasterKeyId}, which only a push or a receive can test`;
  return [...findings, ok(topic, message)];
}

function checkRetention(name: string, seconds: number, topic: string): Finding[] {
  if (seconds >= LONGEST_RETENTION_SECONDS) return [];
  const period =
    seconds % 86_400 === 0 && seconds > 86_400 ? `${seconds / 86_400} days` : `${seconds} seconds`;
  return [
    warning(
      topic,
      `SQS deletes the jobs in "${name}" after its retention period of ${period}`,
      `set its MessageRetentionPeriod to ${LONGEST_RETENTION_SECONDS}, which is 14 days`,
    ),
  ];
}
