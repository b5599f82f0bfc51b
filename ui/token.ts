/** The state of the prompt for credentials (shell/auth-banner.tsx). session.ts holds the credentials themselves. */
import { signal } from '@preact/signals';
import type { ApiError } from './api.ts';

/** The error with which the node rejected the current credentials, or null. */
export const authError = signal<ApiError | null>(null);
/** Whether an anonymous reader has asked to enter a token. */
export const isTokenPromptOpen = signal(false);
