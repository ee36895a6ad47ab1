import { Module } from '@nestjs/common';
import { TypeOrmModule } from '@nestjs/typeorm';
import dataSource from './data-source.js';

@Module({ imports: [TypeOrmModule.forRoot(dataSource.options)] })
export class DatabaseModule {}
