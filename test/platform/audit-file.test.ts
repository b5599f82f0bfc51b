/** Error handling of the `--audit` file: a full disk, an unwritable path and a torn last line. */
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

test.runIf(process.platform === 'linux')(
  'reports a full disk, and later records how many lines were lost',
  async () => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-audit-'));
    const path = join(directory, 'audit.log');
    const errors: object[] = [];
    const logger = { ...silentLogger, error: (fields: object) => void errors.push(fields) };
    // Every write to /dev/full fails with ENOSPC.
    symlinkSync('/dev/full', path);
    const file = await AuditFile.open(path, { node: 'n1', clock, logger });
    file.info({ line: 0 });
    await eventually('the error', async () => file.isFailing);
    const text = 'x'.repeat(10_000);
    const lines = Math.ceil(limits.auditQueueBytesMax / text.length) + 10;
    for (let line = 1; line < lines; line += 1) file.info({ line, text });
    const { totalDroppedCount } = file;
    expect(totalDroppedCount).toBeGreaterThan(0);
    rmSync(path);
    await eventually('writes to succeed again', async () => !file.isFailing);
    file.info({ line: 'last' });
    await file.close();
    const written = readFileSync(path, 'utf8').trim().split('\n');
    const records = written.map((line) => JSON.parse(line) as Readonly<Record<string, unknown>>);
    const numbers = records.flatMap(({ line }) => (line === undefined ? [] : [line]));
    expect(numbers).toEqual([...Array.from({ length: lines - totalDroppedCount }, (_, line) => line), 'last']);
    expect(records.find(({ audit }) => audit === 'missing')).toMatchObject({ lines: totalDroppedCount });
    expect(errors).toEqual([{ file: path, error: 'ENOSPC' }]);
    rmSync(directory, { recursive: true });
  },
);

test('fails at startup with the path if the file cannot be written', async () => {
  const path = join(tmpdir(), 'no', 'such', 'directory', 'audit.log');
  await expect(AuditFile.open(path, { node: 'n1', clock, logger: silentLogger })).rejects.toThrow(
    `--audit: cannot write to ${path} (ENOENT)`,
  );
});

test.each(['{"line":0}\n', '{"li'])('starts the first record after %j on a new line', async (existingContent) => {
  const path = join(createTestDirectory('audit'), 'audit.log');
  writeFileSync(path, existingContent);
  const file = await AuditFile.open(path, { node: 'n1', clock, logger: silentLogger });
  file.info({ line: 1 });
  await file.close();
  const [old, added = '', ...rest] = readFileSync(path, 'utf8').split('\n');
  expect([old, JSON.parse(added), rest]).toEqual([existingContent.trim(), expect.objectContaining({ line: 1 }), ['']]);
});
