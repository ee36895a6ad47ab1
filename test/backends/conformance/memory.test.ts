// @module-tag no-server
import { memoryHarness } from '../../support/conformance/memory-harness.js';
import { runConformance } from '../../support/conformance/run-conformance.js';

runConformance(memoryHarness, { lacks: ['disconnect', 'silence', 'silenceAck', 'refuse'] });
