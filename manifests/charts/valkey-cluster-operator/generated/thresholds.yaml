ValkeyCertificateExpiresSoon: 14.0
ValkeyLoginsFailing: 5.0
ValkeyMemoryNearlyFull: 0.85
ValkeyOperatorErrors: 10.0
ValkeyRepeatedFailures: 3.0
