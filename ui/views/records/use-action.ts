/** Tracks a request that changes something. Unlike a read, it is never repeated or aborted automatically. */
import { useRef, useState } from 'preact/hooks';

export interface Action {
  readonly isRunning: boolean;
  /** The error of the last run, or null. */
  readonly error: unknown;
  /** Does nothing while an earlier run is in progress. */
  readonly run: (request: () => Promise<void>) => void;
  readonly clearError: () => void;
}

export function useAction(): Action {
  const [isRunning, setIsRunning] = useState(false);
  const [error, setError] = useState<unknown>(null);
  // A second click can precede the render that disables the button.
  const isLocked = useRef(false);
  const run = (request: () => Promise<void>): void => {
    if (isLocked.current) return;
    isLocked.current = true;
    setIsRunning(true);
    setError(null);
    void request()
      .catch(setError)
      .finally(() => {
        isLocked.current = false;
        setIsRunning(false);
      });
  };
  return { isRunning, error, run, clearError: () => setError(null) };
}
