/** The file of `--audit` while its disk is full. */
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { AuditFile } from '../../src/platform/real/audit-file.ts';
import { realClock as clock } from '../../src/platform/real/clock.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';

test('audit file: a full disk is told, and later the file says how many lines are missing', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-audit-'));
  const path = join(directory, 'audit.log');
  const errors: object[] = [];
  const logger = { ...silentLogger, error: (fields: object) => void errors.push(fields) };
  // Linux has this file for such tests.
  symlinkSync('/dev/full', path);
  const file = await AuditFile.open(path, { node: 'n1', clock, logger });
  file.info({ line: 0 });
  await eventually('the error', async () => file.isFailing);
  const text = 'x'.repeat(10_000);
  const lines = Math.ceil(limits.auditWaitingBytesMax / text.length) + 10;
  for (let line = 1; line < lines; line += 1) file.info({ line, text });
  const { lost } = file;
  expect(lost).toBeGreaterThan(0);
  rmSync(path);
  await eventually('the end of the fault', async () => !file.isFailing);
  file.info({ line: 'last' });
  await file.close();
  const written = readFileSync(path, 'utf8').trim().split('\n');
  const found = written.map((line) => JSON.parse(line) as Readonly<Record<string, unknown>>);
  const numbers = found.flatMap(({ line }) => (line === undefined ? [] : [line]));
  expect(numbers).toEqual([...Array.from({ length: lines - lost }, (_, line) => line), 'last']);
  expect(found.find(({ audit }) => audit === 'missing')).toMatchObject({ lines: lost });
  expect(errors).toEqual([{ file: path, error: 'ENOSPC' }]);
  rmSync(directory, { recursive: true });
});

test('audit file: a file that cannot be written is named at the start', async () => {
  const path = join(tmpdir(), 'no', 'such', 'directory', 'audit.log');
  await expect(AuditFile.open(path, { node: 'n1', clock, logger: silentLogger })).rejects.toThrow(
    `--audit: ${path} cannot be written (ENOENT)`,
  );
});

test.each(['{"line":0}\n', '{"li'])('audit file: the first record after %j has a line of its own', async (before) => {
  const path = join(createTestDirectory('audit'), 'audit.log');
  writeFileSync(path, before);
  const file = await AuditFile.open(path, { node: 'n1', clock, logger: silentLogger });
  file.info({ line: 1 });
  await file.close();
  const [old, added = '', ...rest] = readFileSync(path, 'utf8').split('\n');
  expect([old, JSON.parse(added), rest]).toEqual([before.trim(), expect.objectContaining({ line: 1 }), ['']]);
});
