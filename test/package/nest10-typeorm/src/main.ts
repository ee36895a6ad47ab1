import 'reflect-metadata';
import { main } from '../../app/greet-once.js';
import { AppModule, push } from './app.module.js';

void main(AppModule, push);
