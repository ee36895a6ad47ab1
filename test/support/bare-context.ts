export { testBackendContext as bareContext } from '../../lib/testing/conformance/harness.js';
