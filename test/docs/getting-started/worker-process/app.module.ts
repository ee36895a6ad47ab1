export * from '../shop/app.module.js';
