/** The badge of the Alerts link. firing-rules.tsx sets it, and is not part of the first page. */
import { signal } from '@preact/signals';
import type { ComponentChild } from 'preact';

export const alertsBadge = signal<ComponentChild>(null);
