// The control: the CPU-bound work without a queue.
import { compute } from './compute.mjs';

export const commands = { compute: (_, { count }) => Array.from({ length: count }, compute) };
