"""Who signed what a name means, and the certificate of the client itself."""
