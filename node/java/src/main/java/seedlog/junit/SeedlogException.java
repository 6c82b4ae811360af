package seedlog.junit;

/** A cluster did not start, a command failed, or a fault was rejected. */
public final class SeedlogException extends RuntimeException {
    private static final long serialVersionUID = 1;

    SeedlogException(String message) {
        super(message);
    }

    SeedlogException(String message, Exception cause) {
        super(message + ": " + cause, cause);
        if (cause instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
    }
}
