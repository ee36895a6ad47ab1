export { describeBudgetWait } from './budget-store.js';
export * from './budgets.js';
