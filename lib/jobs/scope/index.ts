export * from './check-nest.js';
export * from './discover-jobs.js';
export * from './method-plan.js';
export * from './check-method.js';
export * from './nest-container.js';
export * from './nest-delivery-scopes.js';
export * from './substitutes.js';
