export { type BullBoardOptions, bullBoardQueues } from './bull-board/bull-board-queues.js';
