import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { isolatedApp } from './isolated-app.module.js';

const app = await NestFactory.create(isolatedApp({ worker: {} }), { abortOnError: false });
await app.enableShutdownHooks().init();
