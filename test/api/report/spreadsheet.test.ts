/** The writer of xlsx files holds a bounded number of rows, however many there are. */
import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { writeSpreadsheet } from '../../../src/api/export/spreadsheet.ts';

test('a reader that pauses stops the writer from taking further rows', async () => {
  const partCount = 2_000;
  let takenParts = 0;
  async function* listTexts(): AsyncGenerator<string> {
    for (; takenParts < partCount; takenParts += 1) yield `${JSON.stringify([randomBytes(16_000).toString('hex')])}\n`;
  }
  let bytes = 0;
  for await (const chunk of writeSpreadsheet(listTexts(), [{ name: 'id', kind: 'label' }], 'UTC')) {
    bytes += chunk.length;
    if (bytes > 100_000) {
      await delay(300);
      expect(takenParts).toBeLessThan(partCount / 10);
      break;
    }
  }
  expect(bytes).toBeGreaterThan(100_000);
});
