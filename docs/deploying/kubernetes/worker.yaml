apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-worker
spec:
  replicas: 2
  selector:
    matchLabels:
      app: shop-worker
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: shop-worker
    spec:
      # The shutdown timeout (25 seconds by default) plus 10 seconds.
      terminationGracePeriodSeconds: 35
      containers:
        - name: worker
          image: registry.example.com/shop:1.8.0
          command: ['node', 'dist/worker']
          args: ['--concurrency=10', '--health-port=8080']
          envFrom:
            - secretRef:
                name: shop-queue
          ports:
            - name: health
              containerPort: 8080
          # The health port opens only after the application has started.
          startupProbe:
            httpGet:
              path: /live
              port: health
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /live
              port: health
            periodSeconds: 30
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /ready
              port: health
            timeoutSeconds: 5
