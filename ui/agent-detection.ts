/**
 * Whether spans from the last hour have AI token counts, or this browser has seen such spans before. The navigation bar
 * links to the agents view only if this is true. The result is persisted because agents can be idle for long periods.
 */
import { signal } from '@preact/signals';
import { genAiKeys } from '../src/otlp/agents/genai-keys.ts';
import { fetchAttributeKeys, getTenant } from './api.ts';
import { createStorageSlot } from './storage.ts';

export const hasAgents = signal(false);

const tokenCountKeys: ReadonlySet<string> = new Set([...genAiKeys.read, ...genAiKeys.written]);

export async function detectAgents(): Promise<void> {
  const detection = createStorageSlot<true>(`agents ${getTenant() ?? ''}`, 'session');
  if (detection.read() === null) {
    // The views send their own requests and report failures.
    const keys = await fetchAttributeKeys().catch(() => []);
    if (!keys.some((key) => tokenCountKeys.has(key))) return;
    detection.write(true);
  }
  hasAgents.value = true;
}
