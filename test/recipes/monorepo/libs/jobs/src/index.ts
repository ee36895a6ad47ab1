export * from './create-invoice.job';
export * from './jobs.module';
