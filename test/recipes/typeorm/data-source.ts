import { existsSync } from 'node:fs';
import { DataSource } from 'typeorm';
import { Invoice, Order } from './entities.js';

if (existsSync('.env')) process.loadEnvFile();

export default new DataSource({
  type: 'postgres',
  url: process.env.DATABASE_URL,
  entities: [Order, Invoice],
  migrations: ['dist/database/migrations/*.js'],
});
