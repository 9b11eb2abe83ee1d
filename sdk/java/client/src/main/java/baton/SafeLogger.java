package baton;

import java.util.ResourceBundle;

/** A logger that never throws, so that an application's broken log handler cannot stop the client's work. */
record SafeLogger(System.Logger target) implements System.Logger {
    @Override
    public String getName() {
        return target.getName();
    }

    @Override
    public boolean isLoggable(Level level) {
        try {
            return target.isLoggable(level);
        } catch (Throwable e) {
            return false;
        }
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        try {
            target.log(level, bundle, message, thrown);
        } catch (Throwable e) {
            // There is nowhere else to report the failure.
        }
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... parameters) {
        try {
            target.log(level, bundle, format, parameters);
        } catch (Throwable e) {
            // There is nowhere else to report the failure.
        }
    }
}
