/**
 * Whether spans from the last hour have AI token counts, or this browser has seen such spans before. The navigation bar
 * links to the agents view only if this is true. The result is persisted because agents can be idle for long periods.
 */
import { signal } from '@preact/signals';
import { genAiKeys } from '../src/otlp/agents/genai-keys.ts';
import { fetchAttributeKeys, getTenant } from './api.ts';
import { proxyPath } from './proxy-path.ts';
import { tokenVersion } from './token.ts';

export const hasAgents = signal(false);

const getStorageKey = (): string => `quorate-agents${proxyPath}${getTenant() === null ? '' : `?${getTenant()}`}`;
const tokenCountKeys: ReadonlySet<string> = new Set([...genAiKeys.read, ...genAiKeys.written]);

/** Checks at startup and after every change of the auth token, until agents are detected. */
export function detectAgents(): void {
  try {
    hasAgents.value = localStorage.getItem(getStorageKey()) !== null;
  } catch {
    // Without local storage, the check runs on every page load.
  }
  tokenVersion.subscribe(() => void checkForAgents());
}

async function checkForAgents(): Promise<void> {
  try {
    if (hasAgents.peek() || !(await fetchAttributeKeys()).some((key) => tokenCountKeys.has(key))) return;
    hasAgents.value = true;
    localStorage.setItem(getStorageKey(), '');
  } catch {
    // Ignore the error: the views send their own requests and report failures.
  }
}
