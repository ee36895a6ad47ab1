import { Test } from '@nestjs/testing';
import { getRepositoryToken } from '@nestjs/typeorm';
import { Queue } from '@kinetis/nestjs-queue';
import { drain, recordQueues } from '@kinetis/nestjs-queue/testing';
import { ClsModule, ClsService } from 'nestjs-cls';
import { CreateInvoice, JobsModule } from '@app/jobs';
import { Invoice } from './invoice.entity';
import { WorkerService } from './worker.service';

it('creates the invoice for the tenant that pushed the job', async () => {
  const save = jest.fn();
  const builder = Test.createTestingModule({
    imports: [JobsModule, ClsModule.forRoot({ global: true })],
    providers: [WorkerService, { provide: getRepositoryToken(Invoice), useValue: { save } }],
  });
  recordQueues(builder);
  const app = await builder.compile();

  const job = new CreateInvoice({ email: 'ada@example.com', amount: 4900 });
  await app.get(ClsService).runWith({ tenant: 'acme' }, () => app.get(Queue).push(job));
  await drain(app);
  await app.close();

  expect(save).toHaveBeenCalledWith(expect.objectContaining({ tenant: 'acme', cents: 4900 }));
});
