/** Services keep their colours when the page is opened again. Those that were not seen for long are forgotten. */
import { storedColors, assignedColors } from './colors.ts';

const name = 'quorate-colours';
const most = 200;

export function rememberColours(): void {
  try {
    const kept: unknown = JSON.parse(localStorage.getItem(name) ?? '[]');
    for (const [service, look] of kept as [string, number][]) storedColors.set(service, look);
  } catch {
    // They get their colours anew.
  }
  addEventListener('pagehide', () => {
    const older = [...storedColors].filter(([service]) => !assignedColors.has(service));
    try {
      localStorage.setItem(name, JSON.stringify([...older, ...assignedColors].slice(-most)));
    } catch {
      // See above.
    }
  });
}
