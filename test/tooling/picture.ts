/**
 * Takes a screenshot of a web UI page, and prints the page's console messages and errors:
 *
 *   node test/tooling/picture.ts http://127.0.0.1:4318/ui/ /tmp/traces.png --theme light --size 1440x820 --keys '? Escape'
 *
 * A key can also be `type:TEXT`, `click:X,Y`, `drag:X,Y,X,Y` or `wait:MS`. Requires Debian's `chromium` package.
 */
import { parseArgs } from 'node:util';
import { chromium, type Page } from 'playwright-core';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    theme: { type: 'string', default: 'dark' },
    size: { type: 'string', default: '1440x820' },
    keys: { type: 'string', default: '' },
  },
});
const [url, file] = positionals;
if (url === undefined || file === undefined) throw new Error('usage: picture.ts URL FILE');

async function press(page: Page, key: string): Promise<void> {
  const [, kind, argument = ''] = /^(type|click|drag|wait):(.*)$/s.exec(key) ?? [];
  const [x = 0, y = 0, toX = 0, toY = 0] = argument.split(',').map(Number);
  if (kind === 'type') await page.keyboard.type(argument);
  else if (kind === 'click') await page.mouse.click(x, y);
  else if (kind === 'wait') await page.waitForTimeout(x);
  else if (kind === 'drag') {
    await page.mouse.move(x, y);
    await page.mouse.down();
    await page.mouse.move(toX, toY, { steps: 4 });
    await page.mouse.up();
  } else await page.keyboard.press(key);
}

const browser = await chromium.launch({ executablePath: '/usr/bin/chromium', args: ['--no-sandbox'] });
try {
  const [width = 0, height = 0] = values.size.split('x').map(Number);
  const colorScheme = values.theme === 'light' ? 'light' : 'dark';
  const page = await browser.newPage({ viewport: { width, height }, colorScheme });
  page.on('console', (message) => console.log(`${message.type()}: ${message.text()}`));
  page.on('pageerror', (error) => console.log(error.stack));
  await page.goto(url);
  await page.waitForTimeout(1_000);
  for (const key of values.keys.split(' ').filter((token) => token !== '')) {
    await press(page, key);
    await page.waitForTimeout(50);
  }
  await page.waitForTimeout(300);
  await page.screenshot({ path: file });
  console.log(page.url());
} finally {
  await browser.close();
}
