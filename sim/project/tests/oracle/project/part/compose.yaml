services:
  part:
    image: part:${PART:-default}
    environment: {OWN: "0", INHERITED: $TAG}
    volumes: [./files:/files]
