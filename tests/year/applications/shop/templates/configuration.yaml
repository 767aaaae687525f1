apiVersion: v1
kind: ConfigMap
metadata: {name: shop, namespace: {{ .Release.Namespace }}}
data:
  nginx.conf: |
    user nginx;
    daemon off;
    pid /run/nginx.pid;
    events {}
    http {
      access_log off;
      # A NetworkPolicy applies only to new connections.
      keepalive_timeout 0;
      server {
        listen 8080;
        location /ready { proxy_pass http://127.0.0.1:8000; }
        location /rows { proxy_pass http://127.0.0.1:8000; }
        location / {
          {{- if eq .Values.defect "crash" }}
          no_such_directive on;
          {{- else if eq .Values.defect "errors" }}
          return 500;
          {{- else if eq .Values.defect "hang" }}
          proxy_pass http://127.0.0.1:8000/hang;
          {{- else }}
          proxy_set_header Setting {{ .Values.setting }};
          proxy_pass http://127.0.0.1:8000;
          {{- end }}
        }
      }
    }
  server.py: |
    {{- .Files.Get "server.py" | nindent 4 }}
