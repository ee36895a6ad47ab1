// @module-tag no-server
import {
  applyDecorators,
  Body,
  type CanActivate,
  Controller,
  type DynamicModule,
  type ExecutionContext,
  Injectable,
  Post,
  type Provider,
  SetMetadata,
  UnauthorizedException,
  UseGuards,
} from '@nestjs/common';
import { APP_GUARD, Reflector } from '@nestjs/core';
import { JwtModule, JwtService } from '@nestjs/jwt';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { SkipThrottle, ThrottlerGuard, ThrottlerModule } from '@nestjs/throttler';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { QueueDashboardModule } from '../../lib/dashboard.js';
import { KinetisQueueModule, memory, Queue, QueueConfigurationException } from '../../lib/index.js';

const password = 'open-sesame';
const BASIC = `Basic ${btoa(`admin:${password}`)}`;
const Public = () => SetMetadata('isPublic', true);

@Injectable()
class JwtGuard implements CanActivate {
  constructor(
    private readonly jwt: JwtService,
    private readonly reflector: Reflector,
  ) {}

  async canActivate(context: ExecutionContext): Promise<boolean> {
    if (this.reflector.getAllAndOverride('isPublic', [context.getHandler(), context.getClass()])) return true;
    const { authorization = '' } = context.switchToHttp().getRequest().headers;
    await this.jwt.verifyAsync(authorization.replace('Bearer ', '')).catch(() => {
      throw new UnauthorizedException();
    });
    return true;
  }
}

@Controller('echo')
class EchoController {
  @Post()
  echo(@Body() body: unknown): unknown {
    return body;
  }
}

async function start(
  dashboards: DynamicModule[],
  {
    adapter = new ExpressAdapter() as ExpressAdapter | FastifyAdapter,
    providers = [] as Provider[],
    bodyParser = true,
  } = {},
) {
  const module = await Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: memory() } }),
      JwtModule.register({ secret: 'test' }),
      ThrottlerModule.forRoot([{ limit: 2, ttl: 60_000 }]),
      ...dashboards,
    ],
    controllers: [EchoController],
    providers,
  }).compile();
  const app = module.createNestApplication(adapter, {
    bodyParser,
    logger: false,
    forceCloseConnections: true,
  });
  onTestFinished(() => app.close());
  await app.listen(0, '127.0.0.1');
  const origin = await app.getUrl();
  const get = (authorization = BASIC) => fetch(`${origin}/queues`, { headers: { authorization } });
  const post = (path = 'queues', authorization = BASIC) =>
    fetch(`${origin}/${path}`, {
      method: 'POST',
      redirect: 'manual',
      headers: { authorization, origin },
      body: new URLSearchParams({ do: 'pause-queue', queue: 'mail' }),
    });
  return { app, get, post, isPaused: async () => (await app.get(Queue).counts('mail')).paused };
}

describe.each([
  ['Express', ExpressAdapter],
  ['Fastify', FastifyAdapter],
])('with global JWT and throttler guards on %s', (_, Adapter) => {
  const providers = [JwtGuard, ThrottlerGuard].map((useClass) => ({ provide: APP_GUARD, useClass }));

  test('a password alone does not bypass them', async () => {
    const { get } = await start([QueueDashboardModule.register({ password })], {
      adapter: new Adapter(),
      providers,
    });
    expect((await get()).status).toBe(401);
  });

  test('decorators let a browser log in, and other routes stay guarded', async () => {
    const dashboard = QueueDashboardModule.registerAsync({
      decorators: [Public(), SkipThrottle()],
      useFactory: () => ({ password }),
    });
    const { app, get, post, isPaused } = await start([dashboard], { adapter: new Adapter(), providers });
    const bearer = `Bearer ${app.get(JwtService).sign({})}`;
    for (const response of [await get(''), await get(bearer), await post('queues', '')])
      expect([response.status, response.headers.has('www-authenticate')]).toEqual([401, true]);
    expect(await isPaused()).toBe(false);
    for (const status of [201, 201, 429]) {
      expect([(await get()).status, (await post()).status]).toEqual([200, 303]);
      expect((await post('echo', bearer)).status).toBe(status);
    }
    expect([await isPaused(), (await post('echo')).status]).toEqual([true, 401]);
  });
});

describe('decorators', () => {
  const onClass: ClassDecorator = (target) => void Public()(target);
  const onMethod: MethodDecorator = (_, __, { value }) => Reflect.defineMetadata('isPublic', true, value);

  test.each([
    ['any target', 'getHandler', Public()],
    ['any target', 'getClass', Public()],
    ['methods', 'getHandler', onMethod],
    ['classes', 'getClass', onClass],
    ['classes in applyDecorators()', 'getClass', applyDecorators(onClass)],
  ] as const)('for %s reach a guard that reads %s()', async (_, place, decorator) => {
    const canActivate = (context: ExecutionContext) => Reflect.hasMetadata('isPublic', context[place]());
    const { get, post } = await start([
      QueueDashboardModule.register({ password, guards: [{ canActivate }], decorators: [decorator] }),
    ]);
    expect([(await get()).status, (await post()).status]).toEqual([200, 303]);
  });

  test('cannot turn off a guard that is the only protection', async () => {
    const imports = [JwtModule.register({ secret: 'test' })];
    const { app, get, post } = await start([
      QueueDashboardModule.register({ imports, guards: [JwtGuard], decorators: [Public()] }),
    ]);
    const responses = [
      await get(''),
      await post('queues', ''),
      await get(`Bearer ${app.get(JwtService).sign({})}`),
    ];
    expect(responses.map(({ status }) => status)).toEqual([401, 401, 200]);
  });

  test('run each guard and wrapper once per request', async () => {
    const seen = vi.fn((_: string) => true);
    const guard = (name: string) => ({ canActivate: () => seen(name) });
    const wrap = (_: object, __: unknown, { value }: PropertyDescriptor) => ({
      value(...args: unknown[]) {
        seen('wrapper');
        return value.apply(this, args);
      },
    });
    const guardClass: ClassDecorator = (target) => UseGuards(guard('class'))(target);
    const decorators = [UseGuards(guard('method')), applyDecorators(guardClass), wrap];
    const { get, post } = await start([
      QueueDashboardModule.register({ password, guards: [guard('option')], decorators }),
    ]);
    for (const send of [get, post]) {
      seen.mockClear();
      await send();
      expect(seen.mock.calls.flat().sort()).toEqual(['class', 'method', 'option', 'wrapper']);
    }
  });

  test.each([{}, { allowAnonymous: true }])('do not boot with only %o', async (options) => {
    const dashboard = QueueDashboardModule.register({ decorators: [Public()], ...options });
    await expect(start([dashboard])).rejects.toThrow(QueueConfigurationException);
  });

  test.each([
    ['are not in an array', Public()],
    ['are undefined', [undefined]],
    ['were not called', [Public]],
    ['were not called with their argument', [(role: string) => SetMetadata('role', role)]],
    ['are guards', [JwtGuard]],
  ])('are rejected if they %s', (_, decorators) => {
    expect(() => QueueDashboardModule.register({ password, decorators })).toThrow(
      QueueConfigurationException,
    );
  });
});

test.each<[string, number, (fastify: ReturnType<FastifyAdapter['getInstance']>) => unknown]>([
  ['the default parsers', 415, () => undefined],
  ['no parsers', 415, (fastify) => fastify.removeAllContentTypeParsers()],
  [
    'a form parser',
    201,
    (fastify) =>
      fastify.addContentTypeParser(
        'application/x-www-form-urlencoded',
        { parseAs: 'string' },
        async (_, text) => Object.fromEntries(new URLSearchParams(text)),
      ),
  ],
])(
  'on Fastify with bodyParser: false and %s, changes work and other routes still return %d',
  async (_, status, prepare) => {
    const adapter = new FastifyAdapter();
    prepare(adapter.getInstance());
    const dashboards = ['queues', 'second'].map((path) => QueueDashboardModule.register({ path, password }));
    const { post, isPaused } = await start(dashboards, { adapter, bodyParser: false });
    expect([(await post()).status, (await post('second')).status, await isPaused()]).toEqual([
      303,
      303,
      true,
    ]);
    expect((await post('echo')).status).toBe(status);
  },
);
