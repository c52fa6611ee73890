using DivCo.Sweeps.Settings;
using TorchSharp;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Sets the precision of convolutions and matrix products until this object is disposed. bfloat16 uses libtorch's autocast, which each thread sets
/// for itself. TF32 is a setting of the whole process, so trials in float32 take turns with all others when they launch kernels. A thread that
/// holds this object must not wait for another thread, because the other thread could be waiting for its turn.
/// </summary>
internal sealed unsafe class PrecisionScope : IDisposable
{
    private static readonly object _turn = new();
    private static bool _tf32 = true;
    private static int _holders;
    private static int _waiting;

    [ThreadStatic]
    private static bool _isHeld;

    private static long _readsWhileHeld;

    /// <summary>
    /// Number of times that a thread read from a device while it had set a precision. Such a read could block other threads, so this number must stay
    /// 0.
    /// </summary>
    internal static long ReadsWhileHeld => Interlocked.Read(ref _readsWhileHeld);

    /// <summary>True while this thread's layers compute in bfloat16.</summary>
    [field: ThreadStatic]
    public static bool IsCasting { get; private set; }

    private readonly DeviceType _device;
    private readonly bool _casts;

    private PrecisionScope(DeviceType device, bool casts)
    {
        _device = device;
        _casts = casts;
    }

    /// <summary>
    /// Sets the precision for a forward or a backward pass. In a backward pass, each kernel uses the type that was chosen in the forward pass.
    /// </summary>
    /// <returns>The setting, to be disposed. Null if nothing needs to be set: float32 on a CPU.</returns>
    /// <exception cref="InvalidOperationException">The thread has already set a precision, so it would wait for itself.</exception>
    public static PrecisionScope? Enter(Precision precision, DeviceType device, bool isForward)
    {
        var casts = precision switch
        {
            Precision.Bf16 => isForward,
            Precision.Tf32 or Precision.Float32 => false,
        };
        if (device == DeviceType.CPU && !casts)
        {
            return null;
        }

        if (_isHeld)
        {
            throw new InvalidOperationException("This thread has already set a precision; dispose that setting first.");
        }

        if (device != DeviceType.CPU)
        {
            TakeTurn(precision != Precision.Float32);
        }

        if (casts)
        {
            SetAutocast(device, true);
        }

        _isHeld = true;
        return new PrecisionScope(device, casts);
    }

    public void Dispose()
    {
        _isHeld = false;
        if (_casts)
        {
            SetAutocast(_device, false);
        }

        if (_device == DeviceType.CPU)
        {
            return;
        }

        lock (_turn)
        {
            if (--_holders == 0)
            {
                // No thread has set a precision any more, so go back to the default.
                Allow(tf32: true);
                Monitor.PulseAll(_turn);
            }
        }
    }

    /// <summary>Counts a read from a device if this thread has set a precision.</summary>
    internal static void CountRead()
    {
        if (_isHeld)
        {
            Interlocked.Increment(ref _readsWhileHeld);
        }
    }

    private static void TakeTurn(bool tf32)
    {
        lock (_turn)
        {
            // If threads with the other setting are waiting, new threads must wait even if they need the current setting. Otherwise, the waiting
            // threads might never get their turn.
            var hasWaited = false;
            while (_holders > 0 && (_tf32 != tf32 || (_waiting > 0 && !hasWaited)))
            {
                hasWaited = true;
                _waiting++;
                Monitor.Wait(_turn);
                _waiting--;
            }

            _holders++;
            Allow(tf32);
        }
    }

    private static void Allow(bool tf32)
    {
        if (_tf32 != tf32)
        {
            _tf32 = tf32;
            TorchRuntime.AllowTf32(tf32);
        }
    }

    private static void SetAutocast(DeviceType device, bool enabled)
    {
        IsCasting = enabled;
        (
            (delegate* unmanaged<sbyte, sbyte, void>)
                LibTorch.Symbol("_ZN2at8autocast18set_autocast_dtypeEN3c1010DeviceTypeENS1_10ScalarTypeE")
        )((sbyte)device, (sbyte)torch.ScalarType.BFloat16);
        (
            (delegate* unmanaged<sbyte, byte, void>)
                LibTorch.Symbol("_ZN2at8autocast20set_autocast_enabledEN3c1010DeviceTypeEb")
        )((sbyte)device, enabled ? (byte)1 : (byte)0);

        // Disable autocast's cache, which would still return the old weights after an update.
        ((delegate* unmanaged<byte, void>)LibTorch.Symbol("_ZN2at8autocast26set_autocast_cache_enabledEb"))(0);
    }
}
