/** Lets the modules that keep results in memory drop them after a deletion, so that no view shows a deleted trace. */

const listeners: (() => void)[] = [];

export const onTracesDeleted = (listener: () => void): void => void listeners.push(listener);

export function reportTracesDeleted(): void {
  for (const listener of listeners) listener();
}
