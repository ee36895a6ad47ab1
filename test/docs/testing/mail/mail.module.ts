export * from '../../getting-started/shop/mail/mail.module.js';
