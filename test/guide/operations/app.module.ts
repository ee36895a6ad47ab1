export { AppModule } from '../../../sample/readme/app.module.js';
