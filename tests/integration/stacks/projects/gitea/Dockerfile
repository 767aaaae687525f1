FROM gitea:1
ENV GITEA_WORK_DIR=/home/git USER=git
COPY --chown=git app.ini /home/git/custom/conf/
USER git
EXPOSE 3000
CMD ["gitea", "web"]
COPY --chown=git release.txt /home/git/custom/public/assets/
