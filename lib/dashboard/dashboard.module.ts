import type { IncomingMessage } from 'node:http';
import {
  type CanActivate,
  Controller,
  type DynamicModule,
  type FactoryProvider,
  Get,
  Inject,
  Logger,
  Module,
  type ModuleMetadata,
  Post,
  Req,
  Res,
  SetMetadata,
  type Type,
  UseGuards,
  VERSION_NEUTRAL,
} from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import * as v from 'valibot';
import { Queue } from '../api/index.js';
import { QueueConfigurationException } from '../contract/index.js';
import { type EntriesOf, must, parseOptions, strictOptions } from '../internal/options.js';
import { ConnectionDirectory } from '../queue/index.js';
import { Dashboard } from './handler.js';
import { dashboardSettings, FUNCTION, type QueueDashboardOptions } from './options.js';

/** Where the dashboard is mounted, and what guards it. */
export interface QueueDashboardRoute {
  /** It follows the application's global prefix. Defaults to `queues`. */
  readonly path?: string | undefined;
  readonly guards?: readonly (Type<CanActivate> | CanActivate)[] | undefined;
  /** The modules that export what the guards or the factory inject. */
  readonly imports?: ModuleMetadata['imports'];
}

/** The options of `QueueDashboardModule.registerAsync()`. */
export interface QueueDashboardAsyncOptions<Request = unknown>
  extends
    QueueDashboardRoute,
    Pick<FactoryProvider<QueueDashboardOptions<Request>>, 'inject' | 'useFactory'> {}

const LIST = v.optional(must('an array', v.array(v.unknown())));
const ASYNC_OPTIONS = strictOptions({
  path: v.optional(must('a string', v.string())),
  // Nest ignores a guard that it cannot call, which would leave the dashboard open.
  guards: v.optional(must('an array of guards', v.array(v.custom(isGuard)))),
  imports: LIST,
  inject: LIST,
  useFactory: FUNCTION,
} satisfies EntriesOf<QueueDashboardAsyncOptions>);

function isGuard(guard: unknown): boolean {
  return typeof guard === 'function'
    ? guard.prototype !== undefined
    : typeof Object(guard).canActivate === 'function';
}

/**
 * Serves the dashboard through a controller, on Express or Fastify.
 *
 * @example QueueDashboardModule.register({ path: 'queues', guards: [AdminGuard] })
 * @publicApi
 */
@Module({})
export class QueueDashboardModule {
  static register<Request = unknown>({
    path,
    guards,
    imports,
    ...options
  }: QueueDashboardRoute & QueueDashboardOptions<Request> = {}): DynamicModule {
    return QueueDashboardModule.registerAsync({ path, guards, imports, useFactory: () => options });
  }

  /** Like `register()`, with options from other providers, such as a password from `ConfigService`. */
  static registerAsync<Request = unknown>(options: QueueDashboardAsyncOptions<Request>): DynamicModule {
    parseOptions('QueueDashboardModule', ASYNC_OPTIONS, options, QueueConfigurationException);
    const { path = 'queues', guards = [], imports = [], inject = [] } = options;
    const useFactory = async (directory: ConnectionDirectory, ...injected: unknown[]): Promise<Dashboard> => {
      const settings = dashboardSettings(await options.useFactory(...injected), guards.length > 0);
      const connections = settings.connections?.map((name) => directory.get(name)) ?? directory.all();
      return new Dashboard(
        connections.map((each) => new Queue(each, directory)),
        settings,
        new Logger('QueueDashboard'),
      );
    };
    return {
      module: QueueDashboardModule,
      imports,
      controllers: [controllerOf(path, guards)],
      providers: [
        { provide: Dashboard, inject: [ConnectionDirectory, ...inject], useFactory },
        // Nest 10 merges dynamic modules whose metadata looks the same.
        { provide: 'kinetis-queue:dashboard-path', useValue: path },
      ],
    };
  }
}

/** Fastify wraps Node's request, and Express extends it. */
type FrameworkRequest = IncomingMessage & { readonly raw?: IncomingMessage; readonly body?: unknown };

/** Pages, assets and changes all share one path, so nothing can get around the guards. */
function controllerOf(path: string, guards: NonNullable<QueueDashboardRoute['guards']>): Type {
  @Controller({ path, version: VERSION_NEUTRAL })
  @UseGuards(...guards)
  @SetMetadata('swagger/apiExcludeController', [true])
  class QueueDashboardController {
    constructor(
      @Inject(Dashboard) private readonly dashboard: Dashboard,
      @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
    ) {}

    @Get()
    async read(@Req() request: FrameworkRequest, @Res() response: unknown): Promise<void> {
      const { status, headers, body } = await this.dashboard.handle(
        request.raw ?? request,
        request,
        request.body,
      );
      for (const [name, value] of Object.entries(headers))
        this.host.httpAdapter.setHeader(response, name, value);
      await this.host.httpAdapter.reply(response, body, status);
    }

    @Post()
    change(@Req() request: FrameworkRequest, @Res() response: unknown): Promise<void> {
      return this.read(request, response);
    }
  }
  return QueueDashboardController;
}
