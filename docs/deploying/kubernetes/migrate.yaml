# Run this before each release. It is safe to repeat. Jobs are immutable, so use a new name each time.
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-migrate-1-8-0
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: migrate
          image: registry.example.com/shop:1.8.0
          command: ['node_modules/.bin/kinetis-queue', 'migrate']
          envFrom:
            - secretRef:
                name: shop-migrator
