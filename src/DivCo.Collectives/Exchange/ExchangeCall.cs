using DivCo.Collectives.Exchange.V1;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>The gRPC method that a rank calls to send messages to a peer. Client and server share this definition.</summary>
internal static class ExchangeCall
{
    public static Method<PeerMessage, ExchangeReceipt> Method { get; } =
        new(
            MethodType.ClientStreaming,
            GradientExchange.Descriptor.FullName,
            "Exchange",
            ExchangeMarshaller.Marshaller,
            Marshallers.Create(receipt => receipt.ToByteArray(), ExchangeReceipt.Parser.ParseFrom)
        );
}
