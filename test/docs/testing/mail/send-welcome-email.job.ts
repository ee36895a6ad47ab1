export * from '../../getting-started/shop/mail/send-welcome-email.job.js';
