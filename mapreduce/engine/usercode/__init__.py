"""The user's classes and executables: how they are sent, loaded, called and isolated."""
