# User, folders and entry point are those of apache/rocketmq. `make image` prepares root.tar and builds this.
FROM scratch
ADD root.tar /
ARG VERSION
ARG ROCKETMQ_VERSION
LABEL org.opencontainers.image.title=Baton org.opencontainers.image.version=$VERSION
ENV HOME=/home/rocketmq \
    ROCKETMQ_VERSION=$ROCKETMQ_VERSION \
    ROCKETMQ_HOME=/home/rocketmq/rocketmq-$ROCKETMQ_VERSION \
    BATON_ANNOUNCE_ADDRESS_CHANGES=true \
    BATON_LOG_STDERR=true
ENV PATH=$ROCKETMQ_HOME/bin:/bin
USER 3000:3000
WORKDIR $ROCKETMQ_HOME/bin
EXPOSE 8080 8081 9876 9878 10909 10911 10912
ENTRYPOINT ["docker-entrypoint.sh"]
