import { Module } from '@nestjs/common';
import { TypeOrmModule } from '@nestjs/typeorm';
import { ClsModule } from 'nestjs-cls';
import { JobsModule } from '@app/jobs';
import { Invoice } from './invoice.entity';
import { WorkerService } from './worker.service';

@Module({
  imports: [
    JobsModule,
    ClsModule.forRoot({ global: true }),
    TypeOrmModule.forRootAsync({
      useFactory: () => ({
        type: 'postgres',
        url: process.env.DATABASE_URL,
        entities: [Invoice], // A glob finds no files in a bundle.
        synchronize: true, // In production, use migrations.
      }),
    }),
    TypeOrmModule.forFeature([Invoice]),
  ],
  providers: [WorkerService],
})
export class WorkerModule {}
