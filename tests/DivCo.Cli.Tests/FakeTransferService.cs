using System.Security.Cryptography;
using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Tests;

/// <summary>Answers each download with the files that a test has added.</summary>
internal sealed class FakeTransferService : TransferService.TransferServiceBase
{
    public List<string> Calls { get; } = [];

    public List<(FileChunk Header, byte[] Content)> Files { get; } = [];

    public void AddFile(string name, byte[] content, string? sha256 = null)
    {
        sha256 ??= Convert.ToHexStringLower(SHA256.HashData(content));
        Files.Add(
            (
                new FileChunk
                {
                    File = name,
                    Size = (ulong)content.Length,
                    Sha256 = sha256,
                },
                content
            )
        );
    }

    public override async Task Download(
        IAsyncStreamReader<FileRequest> requests,
        IServerStreamWriter<FileChunk> answers,
        ServerCallContext context
    )
    {
        await requests.MoveNext();
        Calls.Add($"download {requests.Current.SweepId} {requests.Current.Folder}");
        foreach (var (header, content) in Files)
        {
            if (header.LeftOut != "")
            {
                await answers.WriteAsync(header);
                continue;
            }

            await FileTransfer.Send(
                header,
                new MemoryStream(content),
                answers,
                requests,
                _ => { },
                context.CancellationToken
            );
        }
    }
}
