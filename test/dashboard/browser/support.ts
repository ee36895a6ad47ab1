import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import axe from 'axe-core';
import type { Locator, Page } from 'playwright-core';
import { expect, onTestFinished } from 'vitest';
import { chromiumPath, startChromium } from '../../support/processes/chromium.js';

export const PASSWORD = 'browser-test-password';
export const OPTIONS = { timeout: 400_000 };
export const LAPTOP = { viewport: { width: 1_280, height: 800 } };
export const PHONE = { viewport: { width: 375, height: 667 } };

export async function openPage(url: string, options = {}) {
  const path = chromiumPath();
  if (path === null)
    throw new Error('Chromium is not on the PATH. Install it, or set KINETIS_TEST_CHROMIUM.');
  const page = await (
    await startChromium(path)
  ).newPage({ httpCredentials: { username: 'board', password: PASSWORD }, ...options });
  page.setDefaultTimeout(90_000);
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
  await page.goto(url);
  return { page, errors };
}

/** Checks the page in both themes and at phone width. */
export async function audit(page: Page) {
  await page.waitForLoadState();
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of [
    ['light', 375],
    ['dark', 1_280],
    ['light', 1_280],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const { violations } = await page.evaluate<axe.AxeResults>('axe.run({ preload: false })');
    const serious = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
    expect
      .soft(
        serious.map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`),
        page.url(),
      )
      .toEqual([]);
    expect
      .soft(await page.evaluate('document.documentElement.scrollWidth'), page.url())
      .toBeLessThanOrEqual(width);
  }
}

/** Serves the dashboard at `url` under another path. Like nginx by default, it moves the host into `X-Forwarded-Host`. */
export async function startProxy(url: string): Promise<string> {
  const prefix = '/ops/jobs';
  const proxy = createServer((incoming, outgoing) => {
    const { url: path = '', method, socket } = incoming;
    if (!path.startsWith(prefix)) return void outgoing.writeHead(404).end();
    const headers = {
      ...incoming.headers,
      host: new URL(url).host,
      'x-forwarded-host': incoming.headers.host,
      'x-forwarded-for': socket.remoteAddress,
      'x-forwarded-proto': 'http',
      'x-forwarded-prefix': prefix,
    };
    const forwarded = request(url + path.slice(prefix.length), { method, headers }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode!, response.headers)),
    );
    incoming.pipe(forwarded).on('error', () => outgoing.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => proxy.close().closeAllConnections());
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${prefix}`;
}

export const buttonOf = (page: Page | Locator, name: string) =>
  page.getByRole('button', { name, exact: true });
export const cardOf = (page: Page, title: string, hasText?: string | RegExp) =>
  page.locator(`[data-key="${title}"]`, { hasText });

/** Waits for the page that `action` leads to. */
export async function navigate(page: Page, action: () => Promise<unknown>): Promise<void> {
  await Promise.all([page.waitForEvent('load'), action()]);
}

/** Presses a button, and waits for the next page. */
export const press = (page: Page, name: string) => navigate(page, () => buttonOf(page, name).click());

/** Types into a field, presses Enter, and waits for the next page. */
export async function enter(page: Page, label: string, text: string): Promise<void> {
  const field = page.getByLabel(label, { exact: true });
  await field.fill(text);
  await navigate(page, () => field.press('Enter'));
}
