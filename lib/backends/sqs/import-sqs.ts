import { QueueUnavailableException } from '../../contract/index.js';
import { importPeer, type Peer } from '../../internal/peer.js';

export type SqsSdk = Pick<
  typeof import('@aws-sdk/client-sqs'),
  | 'SQSClient'
  | 'GetQueueUrlCommand'
  | 'GetQueueAttributesCommand'
  | 'SendMessageBatchCommand'
  | 'ReceiveMessageCommand'
  | 'DeleteMessageBatchCommand'
  | 'ChangeMessageVisibilityBatchCommand'
>;

const SDK: Peer = {
  name: '@aws-sdk/client-sqs',
  supported: '^3',
  neededBy: 'sqs()',
  Exception: QueueUnavailableException,
};

/** Loads the SDK. Throws `QueueUnavailableException` if it is missing or unsupported. */
export function importSqs(): Promise<SqsSdk> {
  return importPeer(SDK, () => import('@aws-sdk/client-sqs'));
}
