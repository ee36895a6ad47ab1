import { DefaultReporter } from 'vitest/node';

/** Lists only the files that failed. In a terminal, the live summary shows the progress. */
export default class QuietReporter extends DefaultReporter {
  printTestModule(module) {
    if (module.state() === 'failed') super.printTestModule(module);
  }
}
