export * from '../../getting-started/shop/mail/registrations.controller.js';
