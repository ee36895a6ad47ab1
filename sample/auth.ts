import { createParamDecorator } from '@nestjs/common';

/** The sample has one user. A real application reads the id from its login, as docs/guides/protecting-routes.md shows. */
export const UserId = createParamDecorator(() => 'demo');
