services:
  web:
    environment: {OVERRIDDEN: "yes"}
    expose: !override [9001]
