export * from '../../getting-started/shop/mail/mailer.js';
