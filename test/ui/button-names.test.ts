/** A button's accessible name must describe its action without the keyboard shortcut: "previous", not "previous [". */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const uiDirectory = join(import.meta.dirname, '../../ui');

test('keeps keyboard shortcuts out of accessible names', () => {
  const buttons = globSync('**/*.tsx', { cwd: uiDirectory }).flatMap((file) =>
    Array.from(
      readFileSync(join(uiDirectory, file), 'utf8').matchAll(/<(button|a|form)\b[^]*?<\/\1>/g),
      ([text]) => text,
    ),
  );
  expect(buttons.length).toBeGreaterThan(20);
  expect(buttons.filter((text) => text.includes('<kbd>'))).toEqual([]);
});
