/** Warnings about clients are rate-limited, so that clients cannot flood the log. */
import { expect, test } from 'vitest';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

test('limits warnings per client and in total, and logs that further ones are suppressed', () => {
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => lines.push(message) };
  let nowMs = 0;
  const warnings = new ClientWarnings({ clock: { ...realClock, monotonicMs: () => nowMs }, logger });
  for (let path = 0; path < 1_000; path += 1) warnings.warn('10.0.0.1', `nothing at /${path}`);
  expect(lines).toHaveLength(limits.clientWarningsPerSourceMax);
  for (let client = 0; client < 1_000; client += 1) warnings.warn(`10.0.1.${client}`, 'TLS');
  expect(lines.filter((line) => line === 'TLS')).toHaveLength(
    limits.clientWarningsMax - limits.clientWarningsPerSourceMax,
  );
  expect(lines.at(-1)).toContain('suppressing further warnings');
  nowMs = limits.clientWarningsMs;
  warnings.warn('10.0.0.1', 'again');
  expect(lines.at(-1)).toBe('again');
});
