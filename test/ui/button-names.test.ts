/** A control's accessible name must not include its keyboard shortcut, so a `<kbd>` inside it needs `aria-hidden`. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const uiDirectory = join(import.meta.dirname, '../../ui');

test('keeps keyboard shortcuts out of accessible names', () => {
  const controls = globSync('**/*.tsx', { cwd: uiDirectory }).flatMap((file) =>
    Array.from(
      readFileSync(join(uiDirectory, file), 'utf8').matchAll(/<(button|a|form)\b[^]*?<\/\1>/g),
      ([text]) => text,
    ),
  );
  expect(controls.length).toBeGreaterThan(20);
  expect(controls.filter((text) => text.includes('<kbd>'))).toEqual([]);
});
