using System.Security.Cryptography;
using System.Text;

namespace DivCo.Cluster.Sweeps;

/// <summary>The id that a client has given to a change. It's saved together with the change, so no crash lets a repetition through.</summary>
/// <param name="text">Empty if the client has given none.</param>
internal sealed class RequestId(string method, string text)
{
    public const int Remembered = 100;

    /// <summary>Each decision saves the ids again, so they must be short, whatever the client has sent.</summary>
    private readonly string _hash = Convert.ToHexStringLower(
        SHA256.HashData(Encoding.UTF8.GetBytes($"{method} {text}")),
        0,
        8
    );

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
