import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { integer } from '../../internal/options.js';
import { randomText } from '../../internal/random.js';
import { numeric, SWITCH } from '../../module/configuration/option.js';
import { command, CommandRefusedException } from '../command.js';
import { CONNECTION, SHOW_ARGS } from '../options.js';

export const dashboardCommand = command({
  details: [
    'It listens only on 127.0.0.1. From another machine, use an SSH tunnel or `kubectl port-forward`.',
  ],
  options: {
    connection: { ...CONNECTION, defaultText: 'all connections' },
    port: {
      ...numeric(integer(0, 65_535), 'port'),
      flag: 'port',
      summary: 'The port to listen on, or 0 for any free one.',
      default: 4_100,
    },
    readOnly: { ...SWITCH, flag: 'read-only', summary: 'Reject every change.' },
    showArgs: SHOW_ARGS,
  },
  async run({ port, readOnly, showArgs }, { terminal, connections, stop }) {
    const [{ Dashboard }, { dashboardSettings }, { LOCAL_HOST }] = await Promise.all([
      import('../../dashboard/handler.js'),
      import('../../dashboard/options.js'),
      import('../../dashboard/weak-password.js'),
    ]);
    const password = randomText(15, 'base64url');
    const note = (message: string): void => terminal.note(message);
    const dashboard = new Dashboard(
      await connections.openAll(),
      dashboardSettings({ password, readOnly, showArgs }),
      { log: note, warn: note },
    );
    const server = createServer((request, response) => {
      if (!LOCAL_HOST.test(request.headers.host ?? ''))
        response.writeHead(403).end('Open the dashboard through localhost.');
      else
        void dashboard
          .handle(request)
          .then(({ status, headers, body }) => response.writeHead(status, headers).end(body));
    });
    await once(server.listen(port, '127.0.0.1'), 'listening').catch(({ code }: NodeJS.ErrnoException) => {
      throw new CommandRefusedException(
        `The port ${port} cannot be opened (${code}). Choose another with --port.`,
      );
    });
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    terminal.printJson({ url, password });
    terminal.print(`Open ${url} with any user name and the password ${password}\nPress Ctrl-C to stop.`);
    if (!stop.aborted) await once(stop, 'abort');
    server.close().closeAllConnections();
    await dashboard.onModuleDestroy();
    return 0;
  },
});
