import { type MiddlewareConsumer, Module, type NestModule } from '@nestjs/common';

/** Logs in the user that the header `x-user` names. */
@Module({})
export class FixtureModule implements NestModule {
  configure(consumer: MiddlewareConsumer): void {
    consumer
      .apply((request: { headers: Record<string, string>; user?: object }, _: unknown, next: () => void) => {
        if (request.headers['x-user']) request.user = { id: request.headers['x-user'] };
        next();
      })
      .forRoutes('*path');
  }
}
