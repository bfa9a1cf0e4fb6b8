// Runs mqadmin or another program of this folder, after it has loaded what a client needs to encode and decode.
//
// Arguments: the program's class, then its arguments.
//
// RocketMQ's client would load that during its first request, which on a busy machine outlasts the timeout of 3 s. It
// then closes its connection to the nameserver, and a consumer does not start.

import io.netty.buffer.ByteBuf;
import io.netty.buffer.ByteBufAllocator;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.Arrays;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.header.namesrv.GetRouteInfoRequestHeader;
import org.apache.rocketmq.remoting.protocol.route.TopicRouteData;

public class Launcher {
    public static void main(String[] args) throws Throwable {
        ByteBuf frame = ByteBufAllocator.DEFAULT.ioBuffer();
        RemotingCommand.createRequestCommand(RequestCode.GET_ROUTEINFO_BY_TOPIC, new GetRouteInfoRequestHeader())
            .fastEncodeHeader(frame);
        RemotingCommand.decode(frame.skipBytes(Integer.BYTES));
        frame.release();
        TopicRouteData.decode(new TopicRouteData().encode(), TopicRouteData.class);
        MethodHandles.lookup()
            .findStatic(Class.forName(args[0]), "main", MethodType.methodType(void.class, String[].class))
            .invoke(Arrays.copyOfRange(args, 1, args.length));
    }
}
