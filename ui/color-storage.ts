/** Persists service colors across page loads, evicting the least recently seen services. */
import { storedColors, assignedColors } from './colors.ts';

const storageKey = 'quorate-colours';
const maxStoredServices = 200;

export function persistColors(): void {
  try {
    const storedEntries: unknown = JSON.parse(localStorage.getItem(storageKey) ?? '[]');
    for (const [service, index] of storedEntries as [string, number][]) storedColors.set(service, index);
  } catch {
    // Storage is unavailable or corrupt, so colors are assigned from scratch.
  }
  addEventListener('pagehide', () => {
    const previousColors = [...storedColors].filter(([service]) => !assignedColors.has(service));
    try {
      localStorage.setItem(
        storageKey,
        JSON.stringify([...previousColors, ...assignedColors].slice(-maxStoredServices)),
      );
    } catch {
      // Storage is unavailable.
    }
  });
}
