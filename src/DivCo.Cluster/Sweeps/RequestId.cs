using System.Security.Cryptography;
using System.Text;
using DivCo.Api.V1;
using Google.Protobuf;

namespace DivCo.Cluster.Sweeps;

/// <summary>The id that a client has given to a change. It's saved together with the change, so no crash lets a repetition through.</summary>
/// <param name="change">The method and its arguments. Another change is no repetition, even if it has the same id.</param>
/// <param name="text">Empty if the client has given none.</param>
internal sealed class RequestId(string change, string text)
{
    public const int Remembered = 100;

    /// <summary>Each decision saves the ids again, so they must be short, whatever the client has sent.</summary>
    private readonly string _hash = Convert.ToHexStringLower(
        SHA256.HashData(Encoding.UTF8.GetBytes($"{change} {text}")),
        0,
        8
    );

    /// <summary>Returns a text for an extension's id and all its other fields, before the server completes them. Empty if it has no id.</summary>
    public static string Describe(ExtendRequest request) =>
        request.RequestId == "" ? "" : Convert.ToHexStringLower(SHA256.HashData(request.ToByteArray()));

    public bool IsAppliedIn(CoordinatorState state) => state.AppliedRequests.Contains(_hash);

    public CoordinatorState AddTo(CoordinatorState state)
    {
        if (text == "")
        {
            return state;
        }

        return state with
        {
            AppliedRequests = [.. state.AppliedRequests.Append(_hash).TakeLast(Remembered)],
        };
    }
}
